//! Duplicates and claimed addresses in the workspace.
