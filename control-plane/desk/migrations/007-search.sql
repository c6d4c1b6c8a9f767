
-- The words of a conversation, a call, a case or a contact.
CREATE TABLE search_index (
  id TEXT PRIMARY KEY, -- that of the record
  contact_id TEXT NOT NULL REFERENCES contact ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  kind TEXT NOT NULL,
  number BIGINT NOT NULL UNIQUE, -- its first sequence, by which instances know it
  sequence BIGINT NOT NULL UNIQUE, -- rises with every change of any row
  stamp BIGINT NOT NULL, -- that of the record when it was last read whole
  began_at BIGINT NOT NULL,
  changed_at BIGINT NOT NULL,
  bloom TEXT NOT NULL -- a Bloom filter, sealed with the contact's key
);
CREATE INDEX search_index_contact ON search_index (contact_id);

-- A record that is to be indexed.
CREATE TABLE search_queue (
  id TEXT PRIMARY KEY,
  kind TEXT NOT NULL,
  record_id TEXT NOT NULL,
  part_id TEXT, -- the one message or utterance that is new
  queued_at BIGINT NOT NULL
);
