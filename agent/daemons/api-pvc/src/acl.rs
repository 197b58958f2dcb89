//! `/network/VNI/acl`: the rules at the border of a managed network.

use serde_json::{Value, json};
use trilith_cluster::networks::api::NewAclRule;
use trilith_endpoints as endpoints;
use trilith_pvc::acl;
use trilith_types::networks::acl::Direction;

use super::networks::find;
use super::{Answer, Ask, Route, message, route};
use crate::failure::Failure;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /network/*/acl", "limit direction", list),
        route("POST /network/*/acl", "description direction rule order", add),
        route("GET /network/*/acl/*", "", list),
        route("POST /network/*/acl/*", "direction rule order", add),
        route("DELETE /network/*/acl/*", "", remove),
    ]
}

fn direction(ask: &Ask) -> Result<Option<Direction>, Failure> {
    let word =
        ask.text("direction").map(|_| ask.choice("direction", &["in", "out"])).transpose()?;
    Ok(word.map(|it| if it == "in" { Direction::In } else { Direction::Out }))
}

async fn list(ask: Ask) -> Answer {
    let (network, directions) =
        (find(&ask)?, direction(&ask)?.map_or(vec![Direction::In, Direction::Out], |it| vec![it]));
    let all = directions.into_iter().flat_map(|it| network.rules(it).enumerate());
    let all = all.map(|(order, it)| json!({"description": it.name, "direction": it.direction, "order": order, "rule": it.nftables()}));
    Ok(ask.select(("rule", 1), &["description"], all.collect())?.into())
}

async fn add(ask: Ask) -> Answer {
    let (network, name) = (find(&ask)?, acl::name(ask.name_or(1, "description")?)?);
    let rule =
        acl::parse(name.clone(), direction(&ask)?.unwrap_or(Direction::In), ask.need("rule")?)?;
    let before = ask
        .parsed("order")?
        .and_then(|at| Some(network.rules(rule.direction).nth(at)?.name.clone()));
    ask.send(endpoints::add_acl_rule(&network.name), json!(NewAclRule { rule, before })).await?;
    Ok(message(format!("The rule {name} applies to new connections.")))
}

async fn remove(ask: Ask) -> Answer {
    let (network, name) = (&find(&ask)?.name, acl::name(ask.name(1))?);
    ask.send(endpoints::remove_acl_rule(network, &name), Value::Null).await?;
    Ok(message(format!("The rule {name} is removed.")))
}
