//! Offers the names of the cluster as completions. It never asks for a passphrase, and prints no errors: without a cluster
//! file, an operator certificate or an answer, there are no names.

use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;
use std::{env, fs, thread};

use clap::{Arg, Command};
use clap_complete::{ArgValueCandidates, CompletionCandidate};
use serde_json::Value;
use trilith_endpoints as endpoints;

use crate::cluster::{Cluster, file, operator};
use crate::remote::api::Api;
use crate::remote::image::catalog::Catalog;
use crate::remote::login::store;

/// The longest time for which a shell waits for the cluster.
const PATIENCE: Duration = Duration::from_secs(2);

/// The kinds of things with names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The nodes of the cluster file.
    Nodes,
    /// The images that can be added by their name.
    Catalog,
    Images,
    Shares,
    Templates,
    Volumes,
    Vms,
}

/// Adds the names to all arguments that take them.
pub(super) fn offered(tree: Command) -> Command {
    below("", tree)
}

fn below(above: &str, command: Command) -> Command {
    let name = command.get_name().to_owned();
    let command = command.mut_args(|argument| match kind((above, &name), &argument) {
        Some(kind) => argument.add(ArgValueCandidates::new(move || candidates(kind))),
        None => argument,
    });
    command.mut_subcommands(|inner| below(&name, inner))
}

/// The kind of existing things that an argument of a command names.
fn kind(command: (&str, &str), argument: &Arg) -> Option<Kind> {
    let value = argument.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
    match (command, argument.get_id().as_str(), value) {
        ((_, "node"), "node", _) | (_, _, "NODE") => Some(Kind::Nodes),
        (("image", "add"), "name", _) => Some(Kind::Catalog),
        (("image", "show" | "delete"), "name", _) | (_, _, "IMAGE") => Some(Kind::Images),
        (("share", "show" | "secret" | "set" | "resize" | "delete"), "name", _) => {
            Some(Kind::Shares)
        }
        (("template", "show" | "delete"), "name", _) | (_, "template", _) => Some(Kind::Templates),
        (
            ("volume", "create" | "import") | ("vm", "create" | "clone" | "undelete" | "purge"),
            "name" | "names",
            _,
        )
        | (("volume", "clone"), "names", _) => None,
        (("volume", _), "name" | "names" | "from", _) => Some(Kind::Volumes),
        (("vm", _), "name" | "names" | "from", _) | (("volume", _), "vm", _) => Some(Kind::Vms),
        _ => None,
    }
}

fn candidates(kind: Kind) -> Vec<CompletionCandidate> {
    let (sender, answer) = mpsc::channel();
    thread::spawn(move || sender.send(names(kind)));
    let names = answer.recv_timeout(PATIENCE).ok().flatten().unwrap_or_default();
    names.into_iter().map(CompletionCandidate::new).collect()
}

fn names(kind: Kind) -> Option<Vec<String>> {
    let words: Vec<String> =
        env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    if kind == Kind::Catalog {
        let catalog = Catalog::without_cluster(option(&words, "--cluster").as_deref()).ok()?;
        return Some(catalog.names().into_iter().map(str::to_owned).collect());
    }
    let named = option(&words, "--login").map(|it| store::name(&it.to_string_lossy()));
    let means_file = ["--cluster", "--operator"].iter().any(|it| option(&words, it).is_some());
    if let Some(login) =
        store::select_with(named.transpose().ok()?.as_ref(), means_file, |_| ()).ok()?
    {
        return listed(&mut Api::logged_in(&login).ok()?, kind);
    }
    let path = option(&words, "--cluster").unwrap_or_else(|| file::NAME.into());
    let cluster = Cluster::read_quietly(&path)?;
    if kind == Kind::Nodes {
        return Some(cluster.config.nodes.values().map(|node| node.name.to_string()).collect());
    }
    let credential =
        option(&words, "--operator").unwrap_or_else(|| path.with_file_name(operator::FILE));
    let mut api = Api::new(cluster, fs::read_to_string(credential).ok()?.into()).ok()?;
    listed(&mut api, kind)
}

fn listed(api: &mut Api, kind: Kind) -> Option<Vec<String>> {
    let (list, call) = match kind {
        Kind::Nodes => ("nodes", endpoints::list_nodes().answered_by()),
        Kind::Catalog => return None,
        Kind::Images => ("images", endpoints::list_images().answered_by()),
        Kind::Shares => ("shares", endpoints::list_shares().answered_by()),
        Kind::Templates => ("templates", endpoints::list_templates().answered_by()),
        Kind::Volumes => ("volumes", endpoints::list_volumes().answered_by()),
        Kind::Vms => ("vms", endpoints::list_vms().answered_by()),
    };
    let answer: Value = api.get(&call).ok()?;
    let names = answer[list].as_array()?.iter().filter_map(|it| it["name"].as_str());
    Some(names.map(str::to_owned).collect())
}

/// The file that an option names on the unfinished command line. The shell has not expanded it, and bash passes `=` as a
/// word of its own.
fn option(words: &[String], name: &str) -> Option<PathBuf> {
    let mut rest = words.iter().skip_while(|word| word.split('=').next() != Some(name));
    let joined = rest.next()?.split_once('=').map(|(_, value)| value);
    let value = joined.or_else(|| rest.find(|word| *word != "=").map(String::as_str))?;
    let home = value.strip_prefix("~/").and_then(|rest| Some(env::home_dir()?.join(rest)));
    Some(home.unwrap_or_else(|| value.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::tree;

    #[test]
    fn only_arguments_for_existing_things_get_names() {
        let kind_of = |above: &str, name: &str, id: &str| {
            let tree = tree();
            let command = tree.find_subcommand(above).unwrap().find_subcommand(name).unwrap();
            kind((above, name), command.get_arguments().find(|it| it.get_id() == id).unwrap())
        };
        let vms = Some(Kind::Vms);
        assert_eq!([kind_of("vm", "stop", "names"), kind_of("vm", "clone", "from")], [vms, vms]);
        assert_eq!(
            [kind_of("vm", "create", "names"), kind_of("image", "add", "name")],
            [None, Some(Kind::Catalog)]
        );
        assert_eq!(kind_of("vm", "create", "image"), Some(Kind::Images));
        assert_eq!(kind_of("vm", "create", "template"), Some(Kind::Templates));
        assert_eq!(kind_of("volume", "attach", "name"), Some(Kind::Volumes));
        assert_eq!(
            [kind_of("volume", "attach", "vm"), kind_of("volume", "clone", "names")],
            [vms, None]
        );
        assert_eq!(kind_of("vm", "move", "to"), Some(Kind::Nodes));
    }

    #[test]
    fn an_option_is_found_as_each_shell_passes_it() {
        for line in ["vm --cluster a.yaml x", "vm --cluster=a.yaml", "vm --cluster = a.yaml"] {
            let words: Vec<String> = line.split(' ').map(Into::into).collect();
            assert_eq!(option(&words, "--cluster"), Some("a.yaml".into()), "{line}");
            assert_eq!(option(&words, "--operator"), None);
        }
    }
}
