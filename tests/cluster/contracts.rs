//! Runs the contract tests of the simulator against the real services.

mod zookeeper; // versions, transactions, sessions, watches and access lists
