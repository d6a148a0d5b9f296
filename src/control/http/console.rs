//! The browser console's files, embedded in the program. Their source is in `console/`.

use super::answer::{response, short, Body};
use bytes::Bytes;
use hyper::header::{HeaderValue, CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, X_CONTENT_TYPE_OPTIONS};
use hyper::{Response, StatusCode, Uri};

/// The page loads nothing from other hosts, runs no inline script and cannot be framed.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Returns `None` for a path that is not the console's.
pub(super) fn answer(uri: &Uri) -> Option<Response<Body>> {
    let (content_type, content) = match uri.path().strip_prefix("/console")? {
        "" => return redirect(uri),
        "/" | "/index.html" => ("text/html; charset=utf-8", include_str!("../../../console/src/index.html")),
        "/icon.svg" => ("image/svg+xml", include_str!("../../../console/src/icon.svg")),
        "/console.js" => ("text/javascript; charset=utf-8", include_str!("../../../console/dist/console.js")),
        "/console.css" => ("text/css; charset=utf-8", include_str!("../../../console/dist/console.css")),
        "/licenses.txt" => ("text/plain; charset=utf-8", include_str!("../../../console/dist/licenses.txt")),
        _ => return None,
    };
    let mut response = response(StatusCode::OK, content_type, Bytes::from(content));
    let headers = [(CONTENT_SECURITY_POLICY, POLICY), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (CACHE_CONTROL, "no-cache")];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Some(response)
}

/// The location is relative, so that it also holds behind a proxy that adds a prefix.
fn redirect(uri: &Uri) -> Option<Response<Body>> {
    let location = uri.query().map_or_else(|| "console/".to_owned(), |query| format!("console/?{query}"));
    let mut response = short(StatusCode::TEMPORARY_REDIRECT, "");
    response.headers_mut().insert(LOCATION, location.try_into().ok()?);
    Some(response)
}
