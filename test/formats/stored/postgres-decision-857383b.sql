SELECT pg_catalog.lo_create('1953064003');
SELECT pg_catalog.lo_create('1954100021');
BEGIN;
SELECT pg_catalog.lo_open('1953064003', 131072);
SELECT pg_catalog.lo_close(0);
SELECT pg_catalog.lo_open('1954100021', 131072);
SELECT pg_catalog.lo_close(0);
COMMIT;
