//! Serves one HTTP/2 stream: waits for admission, runs the handler, and sends the response or a
//! rejection.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::EXPECT;
use axum::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::send::Reply;
use crate::buffers::Buffers;
use crate::caller::Caller;
use crate::capacity::ConnectionSlot;
use crate::streams::Streams;
use crate::unhandled;
use crate::{body, grpc};

/// The time that a client has to notice a rejection, or the end of its connection.
pub(super) const NOTICE_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Exchange {
    pub(super) slot: Arc<ConnectionSlot>,
    /// Set if the slot is that of the connection.
    pub(super) loan: Option<OwnedSemaphorePermit>,
    pub(super) router: Router,
    pub(super) overdue: CancellationToken,
    pub(super) buffers: Buffers,
    pub(super) idle_timeout: Duration,
    pub(super) unread_timeout: Duration,
}

impl Exchange {
    pub(super) async fn run(self, request: Request, reply: SendResponse<Bytes>) {
        let mut reply = Reply::new(reply);
        let is_call = grpc::is_call(&request);
        let overdue = self.overdue.clone();

        let served = async {
            if self.slot.is_regular() {
                self.serve(request, &mut reply).await;
            } else {
                Box::pin(self.run_in_reserve(request, &mut reply)).await;
            }
        };

        // Any other stream is reset.
        if overdue.run_until_cancelled(served).await.is_none() && is_call {
            reply.end_call(grpc::ended_because(
                "this node has stopped: use a different node",
            ));
        }
    }

    async fn run_in_reserve(self, request: Request, reply: &mut Reply) {
        let slot = Arc::clone(&self.slot);
        let is_borrowed = self.loan.is_some();
        let moves_up = async {
            // A borrowed slot is maintained by its connection.
            if is_borrowed {
                pending().await
            } else {
                slot.maintain().await
            }
        };

        let served = async {
            let caller = Caller::of(&request);
            let admitted = reply.unless_reset(pin!(slot.admit(caller))).await;
            match (admitted, caller) {
                // Any client can send a probe, and must not occupy the reserve by leaving the
                // response unread.
                (Some(Ok(())), Caller::Probe) => {
                    let brief = Self {
                        unread_timeout: NOTICE_WITHIN,
                        ..self
                    };
                    brief.serve(request, reply).await;
                }
                (Some(Ok(())), _) => self.serve(request, reply).await,
                (Some(Err(_)), _) => reject(request, reply, unhandled::full()).await,
                (None, _) => {}
            }
        };

        tokio::select! {
            biased;
            never = moves_up => match never {},
            () = served => {}
        }
    }

    async fn serve(self, mut request: Request, reply: &mut Reply) {
        if self.slot.sheds(&request) {
            return reject(request, reply, unhandled::busy()).await;
        }

        // A client can end a rejected stream without losing its connection, so an unwanted body
        // costs little.
        if request.headers_mut().remove(EXPECT).is_some() {
            reply.send_continue();
        }

        let unanswered = self.slot.begin_request();
        let response = if grpc::is_call(&request) {
            let streams = request
                .extensions()
                .get()
                .map(Streams::for_call)
                .unwrap_or_default();
            reply.streams = Some(streams.clone());

            let work = grpc::respond(
                self.router,
                request,
                self.buffers,
                streams,
                self.idle_timeout,
            );
            reply.unless_reset(Box::pin(unanswered.answer(work))).await
        } else {
            let work = body::respond(self.router, request, self.buffers, self.idle_timeout);
            reply.unless_reset(Box::pin(unanswered.answer(work))).await
        };

        if let Some(response) = response {
            reply.send(response, self.unread_timeout).await;
        }
    }
}

/// Answers a request that no handler gets.
pub(super) async fn reject(request: Request, reply: &mut Reply, mut rejection: Response) {
    if grpc::is_call(&request) {
        rejection = grpc::complete(rejection);
    } else if request.method() == Method::HEAD {
        *rejection.body_mut() = Body::empty();
    }
    drop(request);

    let _ = timeout(NOTICE_WITHIN, reply.send(rejection, NOTICE_WITHIN)).await;
}
