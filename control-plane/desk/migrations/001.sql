-- Columns are TEXT or BIGINT, and times are Unix milliseconds. The first column of each table is its key.
-- A "sealed" column is encrypted, in base64. Statements end at a semicolon, so comments have none.

CREATE TABLE account (
  id TEXT PRIMARY KEY,
  email TEXT NOT NULL UNIQUE,
  name TEXT NOT NULL,
  rights TEXT NOT NULL, -- JSON
  password TEXT, -- Argon2id
  totp TEXT, -- sealed
  totp_step BIGINT NOT NULL DEFAULT 0, -- of the last code, which works only once
  oidc_subject TEXT,
  version BIGINT NOT NULL DEFAULT 1
);

CREATE TABLE credential (
  id TEXT PRIMARY KEY, -- the hash of the secret
  kind TEXT NOT NULL,
  account_id TEXT,
  name TEXT NOT NULL,
  scopes TEXT NOT NULL, -- JSON
  created_at BIGINT NOT NULL,
  expires_at BIGINT NOT NULL
);
CREATE INDEX credential_account ON credential (account_id);

CREATE TABLE login_attempt (id TEXT PRIMARY KEY, failures BIGINT NOT NULL, allowed_at BIGINT NOT NULL);

CREATE TABLE idempotency (
  id TEXT PRIMARY KEY,
  request TEXT NOT NULL, -- a hash
  response TEXT, -- sealed
  created_at BIGINT NOT NULL
);

CREATE TABLE document (
  id TEXT PRIMARY KEY,
  kind TEXT NOT NULL,
  name TEXT NOT NULL,
  text TEXT NOT NULL,
  secret TEXT, -- sealed
  version BIGINT NOT NULL
);

CREATE TABLE contact (
  id TEXT PRIMARY KEY,
  data_key TEXT NOT NULL, -- sealed with the master key of its class
  profile TEXT NOT NULL, -- sealed with the data key
  former_phones TEXT, -- sealed with the data key
  is_minor BIGINT NOT NULL,
  legal_hold BIGINT NOT NULL DEFAULT 0,
  merged_into TEXT,
  active_at BIGINT NOT NULL,
  version BIGINT NOT NULL DEFAULT 1
);
CREATE INDEX contact_merged ON contact (merged_into) WHERE merged_into IS NOT NULL;
CREATE INDEX contact_active ON contact (active_at, id);

-- The keyed hash of a telephone number.
CREATE TABLE identifier (id TEXT PRIMARY KEY, contact_id TEXT NOT NULL);
CREATE INDEX identifier_contact ON identifier (contact_id);

-- The keyed hash of a word, followed by the id of a contact.
CREATE TABLE term (id TEXT PRIMARY KEY);

-- An identifier that was erased. Earlier calls that are reported late get no contact.
CREATE TABLE tombstone (id TEXT PRIMARY KEY, erased_at BIGINT NOT NULL);

CREATE TABLE entry (
  id TEXT PRIMARY KEY,
  contact_id TEXT NOT NULL,
  call_id TEXT,
  author TEXT NOT NULL,
  body TEXT NOT NULL, -- sealed with the contact's key
  created_at BIGINT NOT NULL
);
CREATE INDEX entry_contact ON entry (contact_id, created_at);
CREATE INDEX entry_call ON entry (call_id) WHERE call_id IS NOT NULL;

CREATE TABLE call (
  id TEXT PRIMARY KEY,
  contact_id TEXT, -- null after an erasure
  app TEXT NOT NULL,
  is_outbound BIGINT NOT NULL,
  source BIGINT NOT NULL, -- the rank of the event that the times are from
  started_at BIGINT NOT NULL,
  answered_at BIGINT,
  ended_at BIGINT,
  cause TEXT
);
CREATE INDEX call_contact ON call (contact_id, started_at);
CREATE INDEX call_started ON call (started_at);

CREATE TABLE ticket (
  id TEXT PRIMARY KEY,
  call_id TEXT,
  queue TEXT NOT NULL,
  language TEXT,
  target_s BIGINT NOT NULL,
  entered_at BIGINT NOT NULL,
  result TEXT,
  ended_by TEXT,
  agent TEXT,
  wait_ms BIGINT NOT NULL DEFAULT 0,
  talk_ms BIGINT NOT NULL DEFAULT 0,
  hold_ms BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX ticket_call ON ticket (call_id);
CREATE INDEX ticket_entered ON ticket (entered_at, id);
CREATE INDEX ticket_open ON ticket (entered_at) WHERE result IS NULL;

CREATE TABLE wrap_up (
  id TEXT PRIMARY KEY,
  ticket_id TEXT NOT NULL,
  agent TEXT NOT NULL,
  code TEXT,
  wrap_ms BIGINT NOT NULL
);
CREATE INDEX wrap_up_ticket ON wrap_up (ticket_id);

CREATE TABLE agent_interval (
  id TEXT PRIMARY KEY,
  agent TEXT NOT NULL,
  status TEXT NOT NULL,
  is_busy BIGINT NOT NULL,
  started_at BIGINT NOT NULL,
  ended_at BIGINT NOT NULL
);
CREATE INDEX agent_interval_started ON agent_interval (started_at);

CREATE TABLE recording (
  id TEXT PRIMARY KEY,
  call_id TEXT NOT NULL,
  duration_s BIGINT NOT NULL,
  place TEXT NOT NULL, -- mesh, file (resealed), deleting or deleted
  created_at BIGINT NOT NULL
);
CREATE INDEX recording_call ON recording (call_id);

-- The id is that of the call.
CREATE TABLE survey (id TEXT PRIMARY KEY, score BIGINT NOT NULL);

CREATE TABLE job (
  id TEXT PRIMARY KEY,
  kind TEXT NOT NULL,
  lane TEXT,
  payload TEXT NOT NULL, -- sealed
  attempt BIGINT NOT NULL DEFAULT 0,
  run_at BIGINT, -- null once it has failed for good
  error TEXT
);
CREATE INDEX job_due ON job (run_at);
CREATE INDEX job_lane ON job (lane, id) WHERE lane IS NOT NULL;

CREATE TABLE audit (
  id TEXT PRIMARY KEY,
  at BIGINT NOT NULL,
  actor TEXT NOT NULL,
  action TEXT NOT NULL,
  subject TEXT NOT NULL,
  seq BIGINT, -- null until it is chained
  hash TEXT
);
CREATE UNIQUE INDEX audit_seq ON audit (seq);
CREATE INDEX audit_subject ON audit (subject, id);

CREATE TABLE privacy_request (
  id TEXT PRIMARY KEY,
  contact_id TEXT NOT NULL,
  requested_by TEXT NOT NULL,
  created_at BIGINT NOT NULL,
  finished_at BIGINT,
  receipt TEXT NOT NULL -- JSON
);
