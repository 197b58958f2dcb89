//! The trait [`Subject`]: one thing that the agent keeps right, by comparing the desired with the observed state and
//! applying a plan.

use std::fmt::{Debug, Display};

use crate::problem::{Problem, problem};
use crate::status::{Details, Faults};

/// One thing that the agent keeps right. [`Subject::plan`] decides and is a pure function; an adapter in the agent
/// observes the state and applies the steps.
pub trait Subject {
    /// The desired state, derived from the cluster file and the node ID.
    type Desired: Clone + PartialEq + Debug;
    /// The observed state of the host at one moment.
    type Observed: Debug;
    /// One change, made by one call to the kernel or a service. Its `Display` text is shown in the plan.
    type Step: Clone + PartialEq + Debug + Display;

    /// The name of the subject in the status, the same on every node.
    const NAME: &'static str;
    /// Whether the steps after a failed one are still applied.
    const ON_FAILURE: OnFailure = OnFailure::Stop;

    /// Plans the steps from `observed` towards `desired`, removals first, and lists the problems that no step can
    /// solve.
    ///
    /// A plan has no branches: if a later step needs the result of an earlier one, the plan ends there, and the next
    /// pass plans the rest.
    fn plan(desired: &Self::Desired, observed: &Self::Observed) -> Plan<Self::Step>;

    /// Names a step that fails, as the object of a [`Problem`]. The names before and after a change or an upgrade are
    /// compared, so they must not contain sizes or counters.
    fn object(step: &Self::Step) -> String {
        step.to_string()
    }

    /// Describes the observed state for people and for the other nodes, beyond whether it is the desired one.
    fn details(_desired: &Self::Desired, _observed: &Self::Observed) -> Details {
        Details::default()
    }
}

/// Whether the rest of a plan is applied after a step has failed. In both cases the pass reports the failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// Skip the rest, because later steps depend on earlier ones: for example, a daemon may stop only after its data is
    /// safe.
    Stop,
    /// Apply the rest, because the steps are independent: for example, one refused MTU must not keep the other links
    /// down.
    GoOn,
}

/// The steps to apply now, and the problems that remain after them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan<S> {
    /// The steps, in the order in which they are applied.
    pub steps: Vec<S>,
    /// Reasons why the subject cannot reach its desired state, which no step can solve, such as a missing NIC.
    pub problems: Vec<Problem>,
}

/// An empty plan.
impl<S> Default for Plan<S> {
    fn default() -> Self {
        Self { steps: Vec::new(), problems: Vec::new() }
    }
}

impl<S> Plan<S> {
    /// Whether the plan is empty: the observed state is the desired one.
    pub fn is_converged(&self) -> bool {
        self.steps.is_empty() && self.problems.is_empty()
    }
}

impl Faults {
    /// The faults of a plan, none of whose steps is done.
    pub fn of<S: Subject>(plan: &Plan<S::Step>) -> Self {
        let not_done = |step: &S::Step| problem(&S::object(step), format!("not done: {step}"));
        let steps = plan.steps.iter().map(not_done).collect();
        Self { problems: plan.problems.clone(), steps, is_provisional: false }
    }
}
