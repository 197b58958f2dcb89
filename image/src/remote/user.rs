//! `trilith user`: people who sign in with a password and a second factor.

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use trilith_cluster::access::Role;
use trilith_cluster::access::endings::DependentList;
use trilith_cluster::access::people::api::{
    ChangeUser, InviteUser, ResetUser, SignInList, SignInView, UserList, UserState, UserView,
};
use trilith_endpoints::{self as endpoints, Call};
use trilith_types::names::{BadValue, Period, PersonName};

use super::api::{Api, Reach, time};
use super::ending::Ending;
use super::show;
use super::token::{json, lease, period, role};
use crate::cluster::config;
use crate::exit::Exit;

/// Invite and manage people, who sign in with a password and a code.
///
/// A lower role, a reset, a deletion and a sign-out also end the tokens,
/// accounts and invitations that have come from the person. These commands
/// list them first, and ask.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Add a person, and print the link of the invitation.
    ///
    /// At the link, the person chooses a password and a second factor. It works
    /// once, for anyone who has it.
    Invite {
        #[command(flatten)]
        link: Link,
        /// Role of the person. Each role includes those before it.
        #[arg(long, value_parser = role())]
        role: Role,
    },
    /// List the people who have a password or an invitation.
    List {
        /// List the sign-ins instead, also those by OIDC and by tokens.
        #[arg(long)]
        sign_ins: bool,
        #[command(flatten)]
        common: Common,
    },
    /// Change the role of a person, also in the present sign-ins.
    Set {
        /// Name of the person.
        #[arg(value_parser = person)]
        name: PersonName,
        /// New role.
        #[arg(long, value_parser = role())]
        role: Role,
        #[command(flatten)]
        ending: Ending,
        #[command(flatten)]
        common: Common,
    },
    /// Remove password, second factor and sign-ins, and print a new link.
    Reset {
        #[command(flatten)]
        link: Link,
        #[command(flatten)]
        ending: Ending,
    },
    /// Delete a person, whose sign-ins end.
    Delete {
        /// Name of the person.
        #[arg(value_parser = person)]
        name: PersonName,
        #[command(flatten)]
        ending: Ending,
        #[command(flatten)]
        reach: Reach,
    },
    /// End all sign-ins of a person, who can sign in again.
    SignOut {
        /// Name of the person, or a name in `trilith user list --sign-ins`.
        /// `admin:NAME` ends what a certificate has created, and `operator:*` what
        /// all have.
        name: String,
        #[command(flatten)]
        ending: Ending,
        #[command(flatten)]
        reach: Reach,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Link {
    /// Name of the person.
    #[arg(value_parser = person)]
    name: PersonName,
    /// Time until the link expires, at most 30d.
    #[arg(long = "for", value_name = "TIME", default_value = "3d", value_parser = period)]
    life: Period,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Invite { link: Link { name, life, common }, role } => common.print(|api| {
            let lifetime = life.as_duration().as_secs();
            let request = InviteUser { name: name.clone(), role: *role, lifetime };
            invitation(&api.call(&endpoints::invite_user(), &request)?, common.json)
        }),
        Command::Reset { link: Link { name, life, common }, ending } => common.print(|api| {
            let request = ResetUser { lifetime: life.as_duration().as_secs() };
            let user = ending.send(api, endpoints::reset_user(name), &request, None)?;
            invitation(&user.context("the answer is empty")?, common.json)
        }),
        Command::List { sign_ins: false, common } => common.print(|api| {
            let UserList { users } = api.get(&endpoints::list_users())?;
            if common.json { json(&users) } else { Ok(list(&users)) }
        }),
        Command::List { sign_ins: true, common } => common.print(|api| {
            let SignInList { sign_ins } = api.get(&endpoints::list_sign_ins())?;
            if common.json { json(&sign_ins) } else { Ok(list_sign_ins(&sign_ins)) }
        }),
        Command::Set { name, role, ending, common } => common.print(|api| {
            let request = ChangeUser { role: *role };
            let user = ending.send(api, endpoints::change_user(name), &request, None)?;
            let user: UserView = user.context("the answer is empty")?;
            if common.json { json(&user) } else { Ok(list(&[user])) }
        }),
        Command::Delete { name, ending, reach } => {
            let warning = format!("The account of {name} is deleted.");
            delete(reach, ending, endpoints::delete_user(name), Some(&warning))
        }
        Command::SignOut { name, ending, reach } => delete(reach, ending, end_sign_ins(name), None),
    }
}

impl Common {
    fn print(&self, text: impl FnOnce(&mut Api) -> Result<String>) -> Result<Exit> {
        self.reach.with(|api| {
            config::print(&text(api)?)?;
            Ok(Exit::Ok)
        })
    }
}

fn delete(
    reach: &Reach,
    ending: &Ending,
    call: Call<(), DependentList>,
    warning: Option<&str>,
) -> Result<Exit> {
    reach.with(|api| ending.send_empty(api, call, warning).map(|()| Exit::Ok))
}

/// Ends the sign-ins with a name, in which an identity provider can put any character.
fn end_sign_ins(name: &str) -> Call<(), DependentList> {
    let kind = if name.contains(':') { "" } else { "user:" };
    endpoints::end_sign_ins(&format!("{kind}{name}"))
}

fn invitation(user: &UserView, is_json: bool) -> Result<String> {
    let (link, end) = user.link.as_ref().zip(user.expires).context("the answer has no link")?;
    eprintln!("give this link only to {}; it works once, until {}", user.name, time(end));
    if let Some(lapses) = user.lapses {
        eprintln!(
            "the account stops working at {} unless its sponsor signs in at the identity provider again; \
             an invitation or a reset with an operator certificate has no such limit",
            time(lapses)
        );
    }
    if is_json { json(user) } else { Ok(format!("{}\n", link.reveal())) }
}

fn list(users: &[UserView]) -> String {
    let row = |it: &UserView| {
        let state = match it.state {
            UserState::Active => format!("active, {} recovery codes", it.recovery_codes),
            UserState::Invited => format!("invited until {}", time(it.expires.unwrap_or_default())),
            UserState::Expired => "invitation expired".to_owned(),
        };
        let last = it.signed_in.map_or_else(|| "never".to_owned(), time);
        let (state, sponsors) = (state + &lease(it.lapses), it.sponsors.join(", "));
        [it.name.to_string(), it.role.to_string(), state, last, it.creator.clone(), sponsors]
    };
    let head = ["name", "role", "state", "last sign-in", "created by", "depends on"];
    show::list(head, users.iter().map(row), "no users: `trilith user invite` adds one")
}

fn list_sign_ins(all: &[SignInView]) -> String {
    let row = |it: &SignInView| {
        [it.name.clone(), it.role.to_string(), time(it.created), time(it.expires)]
    };
    show::list(["name", "role", "since", "valid until"], all.iter().map(row), "nobody is signed in")
}

fn person(text: &str) -> Result<PersonName, BadValue> {
    PersonName::try_from(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_of_a_sign_in_fits_into_a_path() {
        let last_segment =
            |name| end_sign_ins(name).target().url.rsplit('/').next().unwrap().to_owned();
        assert_eq!(last_segment("alice"), "user:alice");
        assert_eq!(last_segment("oidc:a b/ä"), "oidc:a%20b%2F%C3%A4");
    }
}
