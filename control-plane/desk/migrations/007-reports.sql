CREATE INDEX timing_resolved ON timing (ended_at) WHERE kind = 'resolution';
