
-- The order of the views. With the further columns, filters and counts read only this index.
-- It lacks agent, because SQLite would then prefer it to conversation_agent.
CREATE INDEX conversation_rank ON conversation
  (state, rank_at, id, contact_id, status, priority, is_overdue, kind, queue, channel);
CREATE INDEX conversation_agent ON conversation (agent, state, closed_at) WHERE agent IS NOT NULL;
CREATE INDEX contact_minor ON contact (id) WHERE is_minor = 1;

CREATE TABLE read_mark (
  id TEXT PRIMARY KEY, -- those of the conversation and the user, with a space between them
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  seen BIGINT NOT NULL -- how many of the customer's messages the user has read
);
CREATE INDEX read_mark_conversation ON read_mark (conversation_id);

CREATE TABLE draft (
  id TEXT PRIMARY KEY, -- as that of a read mark
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  content TEXT NOT NULL -- sealed with the contact's key
);
CREATE INDEX draft_conversation ON draft (conversation_id);

CREATE TABLE notification (
  id TEXT PRIMARY KEY, -- the conversation, the user and the kind, with dots between them
  account_id TEXT NOT NULL,
  kind TEXT NOT NULL,
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  author TEXT,
  at BIGINT NOT NULL,
  is_read BIGINT NOT NULL,
  mail_at BIGINT -- null once it is read or sent by e-mail
);
CREATE INDEX notification_account ON notification (account_id, is_read, at);
CREATE INDEX notification_conversation ON notification (conversation_id);
CREATE INDEX notification_at ON notification (at);
CREATE INDEX notification_mail ON notification (mail_at) WHERE mail_at IS NOT NULL;
