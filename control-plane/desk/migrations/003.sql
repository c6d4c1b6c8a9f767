ALTER TABLE ticket ADD COLUMN channel TEXT NOT NULL DEFAULT 'voice';

-- The keyed hash of a sender's identity on a channel. Telephone numbers are in identifier.
CREATE TABLE address (id TEXT PRIMARY KEY, contact_id TEXT NOT NULL);
CREATE INDEX address_contact ON address (contact_id);

-- The keyed hash of a number that has sent STOP. It outlasts an erasure.
CREATE TABLE suppression (id TEXT PRIMARY KEY, created_at BIGINT NOT NULL);

CREATE TABLE conversation (
  id TEXT PRIMARY KEY,
  contact_id TEXT NOT NULL,
  channel TEXT NOT NULL,
  kind TEXT NOT NULL, -- of the channel
  thread TEXT NOT NULL, -- a keyed hash of the channel, the sender and the thread of an e-mail
  details TEXT NOT NULL, -- sealed with the contact's key
  state TEXT NOT NULL,
  queue TEXT NOT NULL,
  agent TEXT, -- the present or the last one
  ticket BIGINT NOT NULL, -- counts its tickets at the router
  entered_at BIGINT NOT NULL, -- of the last ticket
  priority_s BIGINT NOT NULL,
  language TEXT,
  received BIGINT NOT NULL, -- counts the customer's messages
  position BIGINT NOT NULL, -- of the last message
  created_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL,
  received_at BIGINT,
  queued_at BIGINT, -- the first time
  answered_at BIGINT, -- by a person, for the first time
  closed_at BIGINT,
  disposition TEXT
);
CREATE UNIQUE INDEX conversation_open ON conversation (thread) WHERE state <> 'closed';
CREATE INDEX conversation_thread ON conversation (thread, created_at);
CREATE INDEX conversation_contact ON conversation (contact_id, created_at);
CREATE INDEX conversation_state ON conversation (state, updated_at, id);
CREATE INDEX conversation_created ON conversation (created_at);

CREATE TABLE message (
  id TEXT PRIMARY KEY,
  conversation_id TEXT NOT NULL,
  provider_id TEXT, -- a keyed hash
  kind TEXT NOT NULL,
  author TEXT NOT NULL,
  status TEXT NOT NULL,
  content TEXT NOT NULL, -- sealed with the contact's key
  position BIGINT NOT NULL,
  created_at BIGINT NOT NULL
);
CREATE UNIQUE INDEX message_provider ON message (provider_id);
CREATE INDEX message_conversation ON message (conversation_id, position, id);

-- A file in attachments/. One that belongs to no conversation is deleted a day after its creation.
CREATE TABLE attachment (
  id TEXT PRIMARY KEY,
  conversation_id TEXT,
  upload TEXT, -- sealed, until an agent sends it
  created_at BIGINT NOT NULL
);
CREATE INDEX attachment_conversation ON attachment (conversation_id, created_at);

CREATE TABLE support_case (
  id TEXT PRIMARY KEY,
  number BIGINT NOT NULL UNIQUE,
  contact_id TEXT NOT NULL,
  kind TEXT NOT NULL,
  status TEXT NOT NULL,
  assignee TEXT,
  details TEXT NOT NULL, -- sealed with the contact's key
  created_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL,
  respond_by BIGINT, -- null once somebody has responded
  resolve_by BIGINT,
  paused_at BIGINT,
  alarm_at BIGINT, -- the next deadline that has not been reported
  resolved_at BIGINT,
  version BIGINT NOT NULL
);
CREATE INDEX case_contact ON support_case (contact_id, created_at);
CREATE INDEX case_created ON support_case (created_at, id);
CREATE INDEX case_alarm ON support_case (alarm_at) WHERE alarm_at IS NOT NULL;

CREATE TABLE case_link (id TEXT PRIMARY KEY, case_id TEXT NOT NULL, conversation_id TEXT NOT NULL);
CREATE INDEX case_link_case ON case_link (case_id);
CREATE INDEX case_link_conversation ON case_link (conversation_id);

-- A run is deleted when it ends.
CREATE TABLE flow_run (
  id TEXT PRIMARY KEY,
  flow TEXT NOT NULL,
  contact_id TEXT NOT NULL,
  conversation_id TEXT,
  case_id TEXT,
  state TEXT NOT NULL,
  turn BIGINT NOT NULL, -- counts the steps that it has begun
  due_at BIGINT,
  memory TEXT NOT NULL -- sealed with the contact's key
);
CREATE INDEX flow_run_contact ON flow_run (contact_id);
CREATE INDEX flow_run_case ON flow_run (case_id);
CREATE INDEX flow_run_due ON flow_run (due_at) WHERE due_at IS NOT NULL;

-- One row for each language.
CREATE TABLE article (
  id TEXT PRIMARY KEY,
  name TEXT NOT NULL,
  language TEXT NOT NULL,
  purpose TEXT NOT NULL,
  title TEXT NOT NULL,
  text TEXT NOT NULL,
  questions TEXT NOT NULL, -- one on each line
  is_source BIGINT NOT NULL,
  is_stale BIGINT NOT NULL,
  version BIGINT NOT NULL,
  updated_at BIGINT NOT NULL
);
CREATE INDEX article_name ON article (name);

-- The id is a hash of the model and the text. The vector has one signed byte for each dimension, in base64.
CREATE TABLE embedding (id TEXT PRIMARY KEY, vector TEXT NOT NULL);
