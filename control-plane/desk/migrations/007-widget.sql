-- What desk knows about the visitor of a web chat.
CREATE TABLE chat_visit (
  id TEXT PRIMARY KEY REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  address TEXT, -- sealed with the contact's key
  address_changes BIGINT NOT NULL DEFAULT 0,
  page TEXT, -- sealed with the contact's key
  present_at BIGINT, -- the widget's last request
  is_watched BIGINT NOT NULL DEFAULT 0, -- 1 until the visitor's absence has been handled
  mailed_at BIGINT
);
CREATE INDEX chat_visit_watched ON chat_visit (present_at) WHERE is_watched = 1;

-- A reply in a web chat that was also sent by e-mail. It is kept for a day, for the limits.
CREATE TABLE chat_mail (
  id TEXT PRIMARY KEY, -- that of the reply
  mail_id TEXT NOT NULL, -- that of the e-mail's first reply
  channel TEXT NOT NULL,
  recipient TEXT NOT NULL, -- a keyed hash
  sent_at BIGINT NOT NULL
);
CREATE INDEX chat_mail_sent ON chat_mail (sent_at);
