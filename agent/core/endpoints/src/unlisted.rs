//! The endpoints that the OpenAPI document leaves out: the document itself, and the cookie of the web page.

use crate::content::AnyObject;
use crate::declaration::{answer, empty, endpoints};

endpoints! {
    tag: "unlisted";

    /// Show the OpenAPI document.
    get_openapi {
        GET "/v1/openapi.json",
        role: Viewer,
        answer: AnyObject,
        statuses: [answer(200, "The document.")],
    }

    /// Exchange a token for a cookie.
    set_cookie {
        POST "/sign-in",
        role: Viewer,
        statuses: [empty(204, "The answer sets the cookie.")],
    }

    /// End the sign-in of a cookie.
    remove_cookie {
        DELETE "/sign-in",
        role: Viewer,
        statuses: [empty(204, "The answer removes the cookie.")],
    }
}
