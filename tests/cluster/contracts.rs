//! Runs the contract tests of the simulator against the real services.
