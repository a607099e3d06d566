//! Hides the application's types from the server, to keep the application's build fast.
//!
//! A generic function is compiled in the crate that uses it, and so is an `async` one, with all such functions that it calls.
//! So the public methods only convert their arguments, and await a [`Boxed`](crate::boxed::Boxed) future that a plain function has made.

use std::sync::Arc;

use raft_admin::failure::Failure;
use serde::de::DeserializeOwned;

use crate::config::{ServiceConfig, Source, TakeApp, take_app};
use crate::service::app::App;
use crate::service::host_app::HostApp;

/// Opens the application with its settings of the type `A`. The variant decides what the service runs.
pub(crate) enum Open<'a, A> {
    Node(OpenApp<'a, A, App>),
    Host(OpenApp<'a, A, HostApp>),
}

type OpenApp<'a, A, T> = Arc<dyn Fn(&ServiceConfig, &A) -> Result<T, Failure> + Send + Sync + 'a>;

/// An application without the type of its section `[app]`.
pub(crate) struct Application<'a> {
    pub(crate) take_app: TakeApp,
    /// It reads the section at each call, so the runtime holds no value that may be bound to a thread.
    pub(crate) open: Open<'a, Source>,
}

impl<'a> Application<'a> {
    pub(crate) fn of<A: DeserializeOwned + 'a>(open: &Open<'static, A>) -> Self {
        let open = match open {
            Open::Node(open) => Open::Node(from_source(Arc::clone(open))),
            Open::Host(open) => Open::Host(from_source(Arc::clone(open))),
        };

        Self {
            take_app: take_app::<A>,
            open,
        }
    }

    pub(crate) fn is_host(&self) -> bool {
        matches!(self.open, Open::Host(_))
    }
}

fn from_source<'a, A: DeserializeOwned + 'a, T: 'a>(
    open: OpenApp<'static, A, T>,
) -> OpenApp<'a, Source, T> {
    Arc::new(move |config, source| open(config, &source.app()?))
}
