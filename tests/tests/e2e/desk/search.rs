//! Search in the workspace.
