//! Protection against cross-site request forgery (CSRF).
//!
//! An operator's browser has that operator's access, and any web page can make it send a request.
//! So a request that needs more than the read permission is rejected if it comes from a different
//! site.

use axum::extract::Request;
use axum::http::header::{ORIGIN, REFERER};
use axum::http::{HeaderValue, StatusCode};
use raft_base::Problem;

use super::proof::{host_of, url};
use super::right::Right;

pub(super) fn check_site(right: Right, request: &Request) -> Result<(), Problem> {
    if right > Right::Read && is_of_another_site(request) {
        let text = "cross-site requests are rejected";
        return Err(Problem::new(StatusCode::FORBIDDEN, "other_site", &text));
    }
    Ok(())
}

/// Browsers send `Origin` with every request that changes something, but not with the `GET` of a
/// link or an image. For that they send `Sec-Fetch-Site`, and older ones only `Referer`.
fn is_of_another_site(request: &Request) -> bool {
    let headers = request.headers();
    // An authority is HOST:PORT, and compares without regard to case.
    let authority = |value: Option<&HeaderValue>| url(value)?.into_parts().authority;
    let differs = |name| {
        headers.contains_key(&name)
            && authority(headers.get(&name)) != authority(host_of(request).as_ref())
    };
    differs(ORIGIN)
        || match headers.get("sec-fetch-site") {
            Some(site) => site != "same-origin" && site != "none",
            None => differs(REFERER),
        }
}
