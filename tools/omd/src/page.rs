// SPDX-License-Identifier: GPL-2.0-only
//! The files of the cluster page. They contain no data, so they need no session.

use axum::Router;
use axum::http::header;
use axum::routing::get;

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// The path, media type and content of each file.
const FILES: [(&str, &str, &str); 14] = [
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/style.css", STYLE, include_str!("../page/style.css")),
    ("/cards.css", STYLE, include_str!("../page/cards.css")),
    ("/panels.css", STYLE, include_str!("../page/panels.css")),
    ("/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
    ("/activity.js", SCRIPT, include_str!("../page/activity.js")),
    ("/api.js", SCRIPT, include_str!("../page/api.js")),
    ("/cards.js", SCRIPT, include_str!("../page/cards.js")),
    ("/charts.js", SCRIPT, include_str!("../page/charts.js")),
    ("/dialogs.js", SCRIPT, include_str!("../page/dialogs.js")),
    ("/dom.js", SCRIPT, include_str!("../page/dom.js")),
    ("/drag.js", SCRIPT, include_str!("../page/drag.js")),
    ("/main.js", SCRIPT, include_str!("../page/main.js")),
    ("/model.js", SCRIPT, include_str!("../page/model.js")),
];

pub fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.into_iter().fold(Router::new(), |routes, (path, kind, content)| {
        routes.route(path, get(async move || ([(header::CONTENT_TYPE, kind)], content)))
    })
}
