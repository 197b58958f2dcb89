//! Tests `ci/demo` as a newcomer uses it.
