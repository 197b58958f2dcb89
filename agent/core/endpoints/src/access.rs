//! People, tokens, sign-ins and revoked operators.

use serde::Deserialize;
use trilith_cluster::access::endings::DependentList;
use trilith_cluster::access::login_codes::{AskLogin, ConfirmLogin, LoginCode};
use trilith_cluster::access::oidc::{Finish, Offer, Started};
use trilith_cluster::access::operators::RevokedList;
use trilith_cluster::access::people::api::{
    AcceptInvitation, ChangePassword, ChangeUser, InviteUser, OpenInvitation, ResetUser,
    SignInList, SignInRequest, SignedIn, UserInvitation, UserList, UserView,
};
use trilith_cluster::access::tokens::{CreateToken, TokenList, TokenView};
use utoipa::IntoParams;

use crate::declaration::{Value, answer, empty, endpoints, other, problem, query_of, text};

const NAME: Value = text("The name of the person.");

/// The parameters of such a request.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct KeepQuery {
    /// Only check the request, and change nothing.
    #[serde(default)]
    #[param(ignore)]
    pub plan: bool,
    /// Keep the tokens and accounts whose rights have come from this person or token. Open invitations are cancelled anyway.
    #[serde(default)]
    pub keep: bool,
}

endpoints! {
    tag: "access";

    /// Show the identity provider.
    get_oidc {
        GET "/v1/oidc",
        role: Anyone,
        answer: Offer,
        statuses: [answer(200, "The provider, if there is one.")],
    }

    /// Start the sign-in of a browser at the identity provider.
    start_oidc {
        POST "/v1/oidc/start",
        role: Anyone,
        answer: Started,
        statuses: [
            answer(200, "The page to open, and the secret to keep."),
            problem(502, "The provider is down, or does not fit the settings."),
        ],
    }

    /// Finish the sign-in of a browser.
    finish_oidc {
        POST "/v1/oidc/finish",
        role: Anyone,
        request: Finish,
        answer: SignedIn,
        statuses: [
            answer(200, "The sign-in. Its token is in a cookie."),
            problem(502, "The provider is down, or does not fit the settings."),
        ],
    }

    /// List the people whose certificates are revoked.
    list_revoked_operators {
        GET "/v1/revoked-operators",
        role: Viewer,
        answer: RevokedList,
        statuses: [answer(200, "The people, sorted by name.")],
    }

    /// Revoke all certificates of a person.
    ///
    /// The cluster refuses present and future certificates with this name. The tokens, accounts and invitations that have
    /// come from them end too.
    revoke_operator {
        PUT "/v1/revoked-operators/{name}",
        role: Owner,
        path: {
            name: text("The name of the person: `alice` for `operator:alice` and `admin:alice`."),
        },
        parameters: [query_of::<KeepQuery>()],
        answer: DependentList,
        statuses: [
            answer(200, "The plan: the tokens, accounts and invitations that depend on it."),
            empty(204, "The certificates are revoked."),
            problem(400, "This is no name of a person."),
        ],
    }

    /// Accept the certificates of a person again.
    restore_operator {
        DELETE "/v1/revoked-operators/{name}",
        role: Owner,
        path: { name: NAME },
        statuses: [
            empty(204, "The certificates are valid again, unless they have expired."),
            problem(404, "The person's certificates are not revoked."),
        ],
    }

    /// Show an invitation.
    ///
    /// Each answer has a new key for TOTP. So the link does not reveal the key that the person has chosen.
    open_invitation {
        POST "/v1/invitation",
        role: Anyone,
        request: OpenInvitation,
        answer: UserInvitation,
        statuses: [answer(200, "The invitation, which stays valid.")],
    }

    /// Accept an invitation, and sign in.
    ///
    /// Only this answer contains the recovery codes.
    accept_invitation {
        POST "/v1/invitation/accept",
        role: Anyone,
        request: AcceptInvitation,
        answer: SignedIn,
        statuses: [answer(200, "The sign-in.")],
    }

    /// Sign in with a password and a code.
    ///
    /// The sign-in lasts 12 hours. Each code is accepted once.
    sign_in {
        POST "/v1/sign-in",
        role: Anyone,
        request: SignInRequest,
        answer: SignedIn,
        statuses: [
            answer(200, "The sign-in."),
            problem(429, "Too many tries from this address are waiting."),
        ],
    }

    /// Change the password of the person who is signed in.
    ///
    /// The other sign-ins of the person end.
    change_password {
        PUT "/v1/password",
        role: Viewer,
        request: ChangePassword,
        statuses: [
            empty(204, "The password is changed."),
            problem(429, "Too many tries from this address are waiting."),
        ],
    }

    /// Ask for a login code, and then for its sign-in.
    ///
    /// Repeat the request with the same secret until a person has confirmed the code.
    ask_login_code {
        POST "/v1/login-code",
        role: Anyone,
        request: AskLogin,
        answer: SignedIn,
        statuses: [
            answer(200, "The sign-in, with its token."),
            other::<LoginCode>(202, "The code, which is not yet confirmed."),
        ],
    }

    /// Confirm a login code.
    ///
    /// The command that shows it gets a sign-in of the same holder, which ends at the same time as that of this request.
    confirm_login_code {
        POST "/v1/login-code/confirm",
        role: Viewer,
        request: ConfirmLogin,
        statuses: [empty(204, "The code is confirmed for two minutes.")],
    }

    /// List the valid sign-ins.
    list_sign_ins {
        GET "/v1/sign-ins",
        role: Viewer,
        answer: SignInList,
        statuses: [answer(200, "The sign-ins, the oldest first.")],
    }

    /// Sign out.
    ///
    /// This ends the sign-in of this request. Certificates and other tokens stay valid.
    sign_out {
        DELETE "/v1/sign-in",
        role: Viewer,
        statuses: [empty(204, "The sign-in has ended.")],
    }

    /// End all sign-ins of a person or a token.
    ///
    /// The tokens, accounts and invitations that have come from this holder end too.
    end_sign_ins {
        DELETE "/v1/sign-ins/{name}",
        role: Owner,
        path: {
            name: text("The name in the list of sign-ins, such as `user:alice`; that of a \
                certificate, such as `admin:alice`; or `operator:*` for all certificates."),
        },
        parameters: [query_of::<KeepQuery>()],
        answer: DependentList,
        statuses: [
            answer(200, "The plan: the tokens, accounts and invitations that depend on it."),
            empty(204, "The sign-ins have ended."),
        ],
    }

    /// List the people who have a password or an invitation.
    list_users {
        GET "/v1/users",
        role: Viewer,
        answer: UserList,
        statuses: [answer(200, "All people, sorted by name.")],
    }

    /// Invite a person.
    ///
    /// Only this answer contains the link, at which the person chooses a password and a second factor.
    invite_user {
        POST "/v1/users",
        role: Owner,
        request: InviteUser,
        answer: UserView,
        statuses: [
            answer(200, "The person who would be invited."),
            answer(201, "The person, with the link."),
        ],
    }

    /// Change the role of a person.
    ///
    /// The sign-ins of the person get the new role at once, and their consoles are closed. With a lower role, the tokens,
    /// accounts and invitations that have come from the person end.
    change_user {
        PATCH "/v1/users/{name}",
        role: Owner,
        path: { name: NAME },
        parameters: [query_of::<KeepQuery>()],
        request: ChangeUser,
        answer: UserView,
        statuses: [answer(200, "The person.")],
    }

    /// Invite a person again.
    ///
    /// The password, the second factor, the sign-ins and an earlier link are no longer valid. The tokens, accounts and
    /// invitations that have come from the person end.
    reset_user {
        POST "/v1/users/{name}/reset",
        role: Owner,
        path: { name: NAME },
        parameters: [query_of::<KeepQuery>()],
        request: ResetUser,
        answer: UserView,
        statuses: [answer(200, "The person, with the link.")],
    }

    /// Delete a person.
    ///
    /// The sign-ins of the person end, and so do the tokens, accounts and invitations that have come from the person.
    delete_user {
        DELETE "/v1/users/{name}",
        role: Owner,
        path: { name: NAME },
        parameters: [query_of::<KeepQuery>()],
        answer: DependentList,
        statuses: [
            answer(200, "The plan: the tokens, accounts and invitations that depend on it."),
            empty(204, "The person is deleted."),
        ],
    }

    /// List the tokens.
    ///
    /// The list also has expired tokens, but not the secrets.
    list_tokens {
        GET "/v1/tokens",
        role: Viewer,
        answer: TokenList,
        statuses: [answer(200, "All tokens, sorted by name.")],
    }

    /// Create a token.
    ///
    /// Only this answer contains the token itself. It is valid on every node.
    create_token {
        POST "/v1/tokens",
        role: Owner,
        request: CreateToken,
        answer: TokenView,
        statuses: [
            answer(200, "The token that would be created."),
            answer(201, "The token."),
            problem(400, "The request has wrong values."),
            problem(409, "There is such a token already."),
        ],
    }

    /// Revoke a token.
    ///
    /// It is no longer valid on any node, and the consoles that it has opened are closed. The tokens, accounts and invitations
    /// that have come from it end too.
    revoke_token {
        DELETE "/v1/tokens/{name}",
        role: Owner,
        path: { name: text("The name of the token.") },
        parameters: [query_of::<KeepQuery>()],
        answer: DependentList,
        statuses: [
            answer(200, "The plan: the tokens, accounts and invitations that depend on it."),
            empty(204, "The token is revoked."),
            problem(404, "There is no such token."),
        ],
    }
}
