-- Of the customer's number.
ALTER TABLE call ADD COLUMN country TEXT;
ALTER TABLE ticket ADD COLUMN queued_at BIGINT;
ALTER TABLE ticket ADD COLUMN wait_ended_at BIGINT;
ALTER TABLE recording ADD COLUMN started_at BIGINT;
-- It cannot be played until it has been transcribed and redacted.
ALTER TABLE recording ADD COLUMN is_unchecked BIGINT NOT NULL DEFAULT 0;
-- Whether its first channel is the customer's.
ALTER TABLE recording ADD COLUMN has_customer BIGINT NOT NULL DEFAULT 1;
CREATE INDEX recording_unchecked ON recording (created_at) WHERE is_unchecked = 1;

CREATE TABLE transcript (
  id TEXT PRIMARY KEY, -- of the call
  state TEXT NOT NULL, -- open, queued or complete
  created_at BIGINT NOT NULL,
  stream TEXT, -- the socket that listens now
  stream_at BIGINT, -- when to ask the mesh for a stream, which a socket keeps moving ahead
  has_streamed BIGINT NOT NULL DEFAULT 0,
  agent TEXT, -- the last one who talked
  language TEXT, -- the customer's
  agent_language TEXT,
  translation TEXT,
  completed_at BIGINT
);
CREATE INDEX transcript_open ON transcript (created_at) WHERE state = 'open';
CREATE INDEX transcript_created ON transcript (created_at);

CREATE TABLE utterance (
  id TEXT PRIMARY KEY,
  call_id TEXT NOT NULL,
  speaker TEXT NOT NULL,
  agent TEXT,
  status TEXT NOT NULL,
  started_at BIGINT NOT NULL,
  ended_at BIGINT NOT NULL,
  content TEXT NOT NULL -- sealed with the contact's key
);
CREATE INDEX utterance_call ON utterance (call_id, started_at);

CREATE TABLE evaluation (
  id TEXT PRIMARY KEY, -- of the call or the conversation
  contact_id TEXT NOT NULL,
  channel TEXT NOT NULL, -- voice, or the kind of a text channel
  queue TEXT NOT NULL,
  agent TEXT NOT NULL,
  ended_at BIGINT NOT NULL,
  scored_at BIGINT NOT NULL,
  score BIGINT, -- null if no check applies
  failed TEXT NOT NULL, -- the kinds of the failed checks, separated by commas
  is_partial BIGINT NOT NULL,
  is_model_scored BIGINT NOT NULL,
  is_overruled BIGINT NOT NULL,
  content TEXT NOT NULL -- sealed with the contact's key
);
CREATE INDEX evaluation_ended ON evaluation (ended_at, id);
