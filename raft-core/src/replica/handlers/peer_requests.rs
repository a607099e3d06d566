//! Sends each [`PeerRequest`], and passes each one that arrives to its handler.

use bytes::Bytes;

use crate::codec::CodecError;
use crate::consensus::Event;
use crate::id::{Incarnation, LogId, NodeId};
use crate::message::Message;
use crate::replica::Replica;
use crate::replica::builds::message::BuildMessage;
use crate::replica::peer_request::PeerRequest;

impl Replica {
    /// Sends a request to a member, which may be this one. A request that is too large counts as lost.
    pub(super) fn tell_peer(&mut self, to: NodeId, request: PeerRequest) {
        if let Err(error) = self.try_tell_peer(to, request) {
            log!(self, warn, %to, %error, "failed to send a request to a peer");
        }
    }

    /// As [`Self::tell_peer`], but fails if the request is too large.
    pub(super) fn try_tell_peer(
        &mut self,
        to: NodeId,
        request: PeerRequest,
    ) -> Result<(), CodecError> {
        if to == self.identity.node {
            self.on_peer_request(to, self.identity.incarnation, request);
        } else {
            let responses = request.encode()?;
            self.push_event(Event::Responded { to, responses });
        }
        Ok(())
    }

    /// Handles the `request` that `message` carries, unless it comes from outside the group.
    #[cold]
    pub(super) fn receive_peer_request(&mut self, message: Message, request: PeerRequest) {
        // A backup restore also asks members that have no membership yet, so let the core check the
        // sender. The request then comes back in `on_responses_accepted`.
        if matches!(request, PeerRequest::Restore(_)) {
            return self.push_event(Event::Received(message));
        }

        let membership = self.raft.membership_in_force().1;
        // A new log does not have the group's bootstrap id yet.
        let is_newcomer = message.founding.is_none()
            && matches!(request, PeerRequest::Build(_, BuildMessage::NewLog));
        if membership.contains(message.from)
            && (is_newcomer || message.founding == membership.founding())
        {
            self.on_peer_request(message.from, message.incarnation, request);
        }
    }

    /// Handles a restore message that travels as these responses, after the core has accepted its
    /// sender.
    pub(super) fn on_responses_accepted(&mut self, responses: &[(LogId, Bytes)]) {
        if let Some(PeerRequest::Restore(notice)) = PeerRequest::decode(responses) {
            self.on_restore_notice(notice);
        }
    }

    fn on_peer_request(&mut self, from: NodeId, incarnation: Incarnation, request: PeerRequest) {
        match request {
            PeerRequest::Announcement(content) => self.on_announcement(from, content),
            PeerRequest::Digest(message) => self.on_digest_message(from, incarnation, message),
            PeerRequest::Restore(notice) => self.on_restore_notice(notice),
            PeerRequest::Remedy(message) => self.on_remedy_message(from, message),
            PeerRequest::Build(build, message) => {
                self.on_build_message(from, incarnation, build, message);
            }
        }
    }
}
