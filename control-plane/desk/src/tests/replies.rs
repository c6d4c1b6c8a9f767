//! The recipients and the form of e-mail replies.
