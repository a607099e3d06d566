package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// A follower is the process of a library's node. It runs until its standard input ends, so it does not outlive the
// benchmark, and answers each line there with its costs so far.
type follower struct {
	questions io.Writer
	answers   *bufio.Reader
}

// followerElectionTimeout is so long that only the node in the writers' process campaigns.
const followerElectionTimeout = time.Hour

var (
	children  []*exec.Cmd
	followers []follower
)

// localAddresses are those of the nodes in this process.
func (o options) localAddresses() []string {
	if o.processes {
		return o.addresses[o.firstNode : o.firstNode+1]
	}
	return o.addresses
}

// startLibrary starts all nodes, and waits for the leader, which is in this process.
func startLibrary(start libraryFunc, o options) (write writeFunc, err error) {
	if o.addresses, err = freeAddresses(o.nodes); err != nil {
		return nil, err
	}
	for position := len(o.localAddresses()); position < o.nodes; position++ {
		if err := startFollower(position, o.addresses); err != nil {
			return nil, err
		}
	}
	// A follower answers once its node runs. So none begins the measurement with a log to catch up on.
	if _, err := usageWithFollowers(); err != nil {
		return nil, err
	}

	await, err := start(o)
	if err != nil {
		return nil, err
	}
	return await()
}

// startFollower runs this program again, with the same options.
func startFollower(position int, addresses []string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	place := []string{"-node", strconv.Itoa(position), "-addresses", strings.Join(addresses, ",")}
	child := exec.Command(program, append(place, os.Args[1:]...)...)
	child.Stderr = os.Stderr

	questions, err := child.StdinPipe()
	if err != nil {
		return err
	}
	answers, err := child.StdoutPipe()
	if err != nil {
		return err
	}
	followers = append(followers, follower{questions, bufio.NewReader(answers)})
	return startChild(child)
}

// runFollower is the work of a follower's process.
func runFollower(start libraryFunc, o options) error {
	if _, err := start(o); err != nil {
		return fmt.Errorf("cannot start node %d: %w", o.firstNode+1, err)
	}

	questions := bufio.NewScanner(os.Stdin)
	for questions.Scan() {
		used := usageSoFar()
		fmt.Println(int64(used.CPU), used.Switches, used.Calls)
	}
	return questions.Err()
}

// usageWithFollowers is the cost of this process and of all followers so far.
func usageWithFollowers() (usage, error) {
	all := usageSoFar()
	for _, f := range followers {
		used, err := f.usageSoFar()
		if err != nil {
			return all, fmt.Errorf("the process of a node has failed: %w", err)
		}
		all = usage{all.CPU + used.CPU, all.Switches + used.Switches, all.Calls + used.Calls}
	}
	return all, nil
}

func (f follower) usageSoFar() (used usage, err error) {
	if _, err := fmt.Fprintln(f.questions); err != nil {
		return used, err
	}
	_, err = fmt.Fscanln(f.answers, &used.CPU, &used.Switches, &used.Calls)
	return used, err
}

// startChild starts a process that runs until stopChildren.
func startChild(child *exec.Cmd) error {
	if err := child.Start(); err != nil {
		return err
	}
	children = append(children, child)
	return nil
}

func stopChildren() {
	for _, child := range children {
		// Both report only that the process has ended.
		_ = child.Process.Kill()
		_ = child.Wait()
	}
}
