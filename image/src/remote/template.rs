//! `trilith template`: saved options of `trilith vm create`.

use anyhow::Result;
use clap::{Args, Subcommand};
use trilith_cluster::vms::templates::{Template, TemplateList};
use trilith_endpoints as endpoints;
use trilith_types::names::{BadValue, TemplateName, size};

use super::api::time;
use super::show::{self, Output, print};
use super::vm::description::Description;
use super::vm::text;
use crate::exit::{self, Exit};
use crate::terminal::agree;

/// Save options for new VMs under a name.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Save options for `trilith vm create --template NAME`.
    ///
    /// This replaces a template with the same name. VMs that exist do not change.
    Save(Box<SaveOptions>),
    /// List all templates.
    List(Output),
    /// Show everything about a template.
    Show(One),
    /// Delete a template. VMs that were created with it stay.
    Delete {
        #[command(flatten)]
        one: One,
        /// Do not ask for a confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// Name of the template.
    #[arg(value_parser = name)]
    name: TemplateName,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct SaveOptions {
    #[command(flatten)]
    description: Description,
    /// Do not ask before a template is replaced.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    one: One,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Save(options) => save(options),
        Command::List(output) => output.reach.with(|api| {
            let TemplateList { templates } = api.get(&endpoints::list_templates())?;
            print(templates.as_slice(), output.json, list)
        }),
        Command::Show(One { name, output }) => output
            .reach
            .with(|api| print(&api.get(&endpoints::get_template(name))?, output.json, full)),
        Command::Delete { one: One { name, output }, yes } => output.reach.with(|api| {
            let template = api.get(&endpoints::get_template(name))?;
            agree(*yes, &format!("{}This template will be deleted.", full(&template)))?;
            api.run(&endpoints::delete_template(name))?;
            print(&template, output.json, full)
        }),
    }
}

fn save(options: &SaveOptions) -> Result<Exit> {
    let SaveOptions { description, yes, one: One { name, output } } = options;
    let keys = description.keys()?;
    output.reach.with(|api| {
        let on = match description.settings.nodes(api)? {
            Ok(nodes) => nodes,
            Err(reason) => return Ok(exit::usage(&reason)),
        };
        let options = description.resolve(api, name.as_str(), &on, keys)?;
        let TemplateList { templates } = api.get(&endpoints::list_templates())?;
        if let Some(old) = templates.iter().find(|it| it.name == *name && it.options != options) {
            agree(*yes, &format!("{}This template will be replaced.", full(old)))?;
        }
        print(&api.call(&endpoints::save_template(name), &options)?, output.json, full)
    })
}

fn list(templates: &[Template]) -> String {
    let row = |Template { name, options, .. }: &Template| {
        let spec = &options.spec;
        [name.to_string(), spec.cpus.to_string(), size(spec.memory), text::disks(spec)]
    };
    let none = "no templates: `trilith template save` saves one";
    show::list(["name", "CPUs", "memory", "disks"], templates.iter().map(row), none)
}

fn full(Template { name, options, created, creator, format: _ }: &Template) -> String {
    let keys = options.ssh_keys.iter().flat_map(|key| [key.as_str(), "\n"]).collect();
    let last = [("SSH keys", keys), ("saved", format!("{} by {creator}", time(*created)))];
    show::fields(
        [("name", name.to_string())].into_iter().chain(text::spec(&options.spec)).chain(last),
    )
}

/// Parses the name of a template on the command line.
pub(super) fn name(name: &str) -> Result<TemplateName, BadValue> {
    TemplateName::try_from(name.to_owned())
}
