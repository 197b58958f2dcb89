//! Contract tests: each is one function over the interface of a client, which a model and its real service both pass.
