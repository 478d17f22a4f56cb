CREATE SCHEMA tidemark_store;
CREATE UNLOGGED TABLE tidemark_store.mark (
    id integer NOT NULL,
    ends timestamp with time zone NOT NULL,
    writer text NOT NULL,
    floor_position text
);
INSERT INTO tidemark_store.mark VALUES (1, '2027-01-05 09:28:45.010143+00', 'process 7 on web-1', '[["7000000000000000001/1","100"]]');
ALTER TABLE ONLY tidemark_store.mark
    ADD CONSTRAINT mark_pkey PRIMARY KEY (id);
GRANT USAGE ON SCHEMA tidemark_store TO PUBLIC;
GRANT SELECT ON TABLE tidemark_store.mark TO PUBLIC;
