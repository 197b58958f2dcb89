//! Answers the questions and commands of operators, between two rounds.

use std::fmt::Display;

use tokio::time::{Instant, sleep_until};
use tracing::info;
use trilith_cluster::rollout::command::{Command, Operator, OperatorCommand, command};
use trilith_cluster::rollout::majors::{self, Majors};
use trilith_cluster::rollout::{Request, View, needs_vms, outage};
use trilith_cluster::shutdown::Action;
use trilith_host::task;
use trilith_types::problem::Problem;

use super::{Rounds, news};
use crate::ceph::Hosts;
use crate::commands::{CommandError, Detail, Order};
use crate::rollout_store::{RolloutStore, StoreError};
use crate::{demand, host};

impl Rounds {
    pub(super) async fn obey(&mut self, store: &RolloutStore, order: Order) {
        if demand::is_sparing(&self.settings) {
            store.limit(false);
            demand::fulfil().await;
        }
        // The client may have disconnected.
        match order {
            Order::Look(detail, answer) => _ = answer.send(self.show(store, detail).await),
            Order::Shutdown(action, answer) => {
                let reasons = self.shut_down(store, action, || !answer.is_closed()).await;
                _ = answer.send(reasons);
            }
            Order::Major(said, answer) => _ = answer.send(self.change_major(store, said).await),
            Order::Say(said, speaker, answer) => {
                _ = answer.send(self.change(store, &said, speaker).await);
            }
        }
    }

    /// Returns the present state for an operator, even if no rollout is requested.
    async fn show(&mut self, store: &RolloutStore, detail: Detail) -> Result<View, String> {
        let seen = store.read_state().await.map_err(|error| error.to_string())?;
        let ceph = self.ceph(Hosts::All, &seen).await;
        let (view, records) = (self.view(&seen, ceph), self.records());
        if detail.brief && !needs_vms(&view) {
            return Ok(view);
        }
        // For a thousand nodes this takes seconds, in which the sessions of this thread would expire.
        task::blocking(move || view.with_all_vms(&records)).await.map_err(|error| error.to_string())
    }

    /// Begins the shutdown of this node, or returns the reasons against it. The intent is in the node's report before the state
    /// is read: then of two nodes that are asked at the same time, at least one knows of the other.
    async fn shut_down(
        &mut self,
        store: &RolloutStore,
        action: Action,
        is_awaited: impl Fn() -> bool,
    ) -> Result<Vec<Problem>, String> {
        self.will_stop = true;
        let reported = self.look(store).await;
        // The next round withdraws the intent, unless the shutdown has begun.
        self.will_stop = false;
        reported.map_err(|error| error.to_string())?;
        let reasons =
            outage::against(&self.show(store, Detail::default()).await?, self.settings.node);
        // After its time limit, the operator has got a refusal.
        if reasons.is_empty() && is_awaited() {
            host::shut_down(action).map_err(|error| error.to_string())?;
        }
        Ok(reasons)
    }

    async fn change(
        &mut self,
        store: &RolloutStore,
        said: &Command,
        speaker: Operator,
    ) -> Result<Request, CommandError> {
        let seen = store.read_state().await?;
        let who = speaker.who.clone();
        let request = command(&self.view(&seen, None), said, speaker).map_err(refused)?;
        store.request(&request, &seen).await?;
        info!(operator = who, "{who}: {said}");
        Ok(request)
    }

    async fn change_major(
        &mut self,
        store: &RolloutStore,
        said: OperatorCommand<majors::command::Command>,
    ) -> Result<Majors, CommandError> {
        let OperatorCommand { command, who } = said;
        let seen = store.read_state().await?;
        let majors = majors::command::command(&self.view(&seen, None), command).map_err(refused)?;
        store.majors(&majors, &seen).await?;
        info!(operator = who, "{who}: {command}");
        Ok(majors)
    }

    /// Answers operators with the error, until it is time to connect again. That is soon if anybody waits.
    pub(super) async fn excuse(&mut self, why: &str, (urgent, mut again): (Instant, Instant)) {
        loop {
            tokio::select! {
                biased;
                () = sleep_until(again) => return,
                Some(order) = self.orders.recv() => decline(order, why.to_owned()),
                // Requested moves need this session as well.
                () = news::changed(&mut self.news) => {}
            }
            again = urgent;
        }
    }
}

fn decline(order: Order, why: String) {
    match order {
        Order::Look(_, answer) => _ = answer.send(Err(why)),
        Order::Shutdown(_, answer) => _ = answer.send(Err(why)),
        Order::Major(_, answer) => _ = answer.send(Err(CommandError::Away(why))),
        Order::Say(_, _, answer) => _ = answer.send(Err(CommandError::Away(why))),
    }
}

fn refused(why: impl Display) -> CommandError {
    CommandError::Refused(why.to_string())
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Changed => refused(error),
            error => Self::Away(error.to_string()),
        }
    }
}
