//! The routes for people, their credentials and their sign-ins.

use axum::Router;

use super::handler::router;
use crate::api::Shared;
use crate::web::cookie;

mod credentials; // invitations, passwords and codes
mod login_codes; // the page confirms the sign-in of a command
mod sign_ins; // lists and ends sign-ins
mod users; // owners manage people

pub(super) fn routes() -> Router<Shared> {
    router! {
        list_users => users::list,
        invite_user => users::invite,
        change_user => users::change,
        delete_user => users::delete,
        reset_user => users::reset,
        open_invitation => credentials::open,
        accept_invitation => credentials::accept,
        change_password => credentials::change,
        sign_in => credentials::sign_in,
        sign_out => sign_ins::end,
        ask_login_code => login_codes::ask,
        confirm_login_code => login_codes::confirm,
        list_sign_ins => sign_ins::list,
        end_sign_ins => sign_ins::end_all,
        set_cookie => cookie::sign_in,
        remove_cookie => sign_ins::end,
    }
}
