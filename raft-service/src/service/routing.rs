//! Finds the group that an HTTP request is for, so that a host without a replica can forward the request.

use std::sync::Arc;

use axum::RequestExt as _;
use axum::extract::{RawPathParams, Request};
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_http::Retry;

use crate::call::replicas::Replicas;

type Rule<T> = Arc<dyn Fn(&Request) -> Option<T> + Send + Sync>;

/// The application's rule for finding a request's group: by ID, by name, or by a path parameter.
#[derive(Clone)]
pub(crate) enum Routing {
    Id(Rule<GroupId>),
    Name(Rule<String>),
    /// The parameter of the route that has the group's name.
    Path(&'static str),
}

impl Routing {
    /// `None` leaves the request to the local handler, which creates the group or reports that it does not exist.
    pub(crate) async fn group_of(
        &self,
        request: &mut Request,
        replicas: &Replicas,
    ) -> Result<Option<GroupId>, Problem> {
        let name = match self {
            Self::Id(rule) => return Ok(rule(request)),
            Self::Name(rule) => rule(request),
            Self::Path(parameter) => path_parameter(request, parameter).await,
        };
        match name {
            Some(name) => replicas.id_of(&name, Retry::TIMEOUT).await,
            None => Ok(None),
        }
    }

    /// The method of the service that has set this.
    pub(crate) fn method(&self) -> &'static str {
        match self {
            Self::Id(_) => "group_of",
            Self::Name(_) => "route_by",
            Self::Path(_) => "route_by_path",
        }
    }
}

/// The value is percent-decoded, as the handler gets it.
async fn path_parameter(request: &mut Request, name: &str) -> Option<String> {
    let parameters = request.extract_parts::<RawPathParams>().await.ok()?;
    let (_, value) = parameters.iter().find(|(key, _)| *key == name)?;
    Some(value.to_owned())
}
