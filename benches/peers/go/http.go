package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math"
	"net/http"
)

// An httpClient is net/http's, with a bearer token if there is one.
type httpClient struct {
	client http.Client
	token  string
}

// kvClient keeps its connections. With HTTP/1.1, each waiting call has one of its own, up to the size of the pool.
func kvClient(o options) *httpClient {
	transport := &http.Transport{MaxIdleConnsPerHost: math.MaxInt, MaxConnsPerHost: o.pool}
	if o.http2 {
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetHTTP2(true)
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	return newClient(o, transport)
}

// probeClient opens a connection for each call, as the probes of Kubernetes do.
func probeClient(o options) *httpClient {
	return newClient(o, &http.Transport{DisableKeepAlives: true})
}

func newClient(o options, transport *http.Transport) *httpClient {
	// The servers are the benchmark's own, on loopback. Verifying them would only take CPU time from the load.
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	return &httpClient{http.Client{Transport: transport, Timeout: writeDeadline}, o.token}
}

// call returns the body of a successful response.
func (c *httpClient) call(deadline context.Context, method, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(deadline, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}

	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	// A connection is used again only if its response was read, also that of a rejection.
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	return answer, err
}
