CREATE TABLE public.tidemark_regions (
    lineage text NOT NULL,
    "position" pg_lsn NOT NULL
);
INSERT INTO public.tidemark_regions VALUES ('7000000000000000001/1', '0/0');
INSERT INTO public.tidemark_regions VALUES ('7000000000000000001/1', '0/2436F38');
ALTER TABLE ONLY public.tidemark_regions
    ADD CONSTRAINT tidemark_regions_pkey PRIMARY KEY (lineage, "position");
CREATE PUBLICATION tidemark_regions WITH (publish = 'insert');
ALTER PUBLICATION tidemark_regions ADD TABLE ONLY public.tidemark_regions;
