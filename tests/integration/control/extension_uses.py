"""For each extension on the default allow list, the basic use that its own documentation describes.

The statements run in one session, in a database with the table sale (id int PRIMARY KEY) and its single row 1. The last
one returns true. REMOTE stands for a connection string of that database. SERVER_OPTIONS and USER_OPTIONS are its parts."""

USES = {
    "autoinc": """CREATE SEQUENCE ticket_ids START 7; CREATE TABLE ticket (id int);
        CREATE TRIGGER number BEFORE INSERT ON ticket FOR EACH ROW EXECUTE FUNCTION autoinc(id, ticket_ids);
        INSERT INTO ticket VALUES (0) RETURNING id = 7""",
    "bloom": """CREATE INDEX ON sale USING bloom (id) WITH (length = 80, col1 = 2); SELECT count(*) = 1 FROM sale WHERE id = 1""",
    "dblink": """CREATE SERVER linked FOREIGN DATA WRAPPER dblink_fdw OPTIONS (SERVER_OPTIONS);
        CREATE USER MAPPING FOR CURRENT_USER SERVER linked OPTIONS (USER_OPTIONS); SELECT dblink_connect('named', 'linked');
        SELECT a = b FROM dblink('named', 'TABLE sale') AS a (id int), dblink('REMOTE', 'TABLE sale') AS b (id int)""",
    "dict_xsyn": """ALTER TEXT SEARCH DICTIONARY xsyn (RULES = 'xsyn_sample', KEEPORIG = false);
        SELECT 'sn' = ANY (ts_lexize('xsyn', 'supernova'))""",
    "earthdistance": """CREATE TABLE place AS SELECT 0::float8 AS lat, 1::float8 AS lon; CREATE INDEX ON place USING gist (ll_to_earth(lat, lon));
        SELECT earth_distance(ll_to_earth(0, 0), ll_to_earth(lat, lon)) BETWEEN 111e3 AND 112e3 FROM place""",
    "insert_username": """CREATE TABLE signed (name text);
        CREATE TRIGGER sign BEFORE INSERT ON signed FOR EACH ROW EXECUTE FUNCTION insert_username(name);
        INSERT INTO signed DEFAULT VALUES RETURNING name = current_user""",
    "intagg": "SELECT int_array_aggregate(n) = '{1,2}' FROM int_array_enum('{1,2}') n",
    "moddatetime": """CREATE TABLE stamped AS SELECT NULL::timestamptz AS at;
        CREATE TRIGGER stamp BEFORE UPDATE ON stamped FOR EACH ROW EXECUTE FUNCTION moddatetime(at);
        UPDATE stamped SET at = NULL RETURNING at IS NOT NULL""",
    "pg_buffercache": "SELECT count(relfilenode) > 0 FROM pg_buffercache",
    "pg_freespacemap": "SELECT count(*) = 1 FROM pg_freespace('sale')",
    "pg_prewarm": "SELECT pg_prewarm('sale') + pg_prewarm('sale', 'read') + pg_prewarm('sale', 'prefetch') = 3",
    "pg_stat_statements": "SELECT pg_stat_statements_reset(); SELECT count(*) > 0 FROM pg_stat_statements, pg_stat_statements_info",
    "pg_visibility": "SELECT pg_visibility_map_summary('sale'), pg_check_frozen('sale'); SELECT count(*) = 1 FROM pg_visibility('sale')",
    "pgrowlocks": "SELECT FROM sale FOR UPDATE; SELECT count(*) = 1 FROM pgrowlocks('sale')",
    "pgstattuple": "SELECT pgstatindex('sale_pkey'), pgstattuple_approx('sale'); SELECT tuple_count = 1 FROM pgstattuple('sale')",
    "postgis": """CREATE TABLE shop (location geometry(Point, 4326)); INSERT INTO shop VALUES ('SRID=4326;POINT(1 0)');
        CREATE INDEX ON shop USING gist (location); ANALYZE shop; SELECT ST_EstimatedExtent('shop', 'location'), postgis_full_version();
        SELECT AddGeometryColumn('shop', 'area', 4326, 'POLYGON', 2), UpdateGeometrySRID('shop', 'area', 3857);
        INSERT INTO spatial_ref_sys SELECT 990000, 'ours', 1, srtext, proj4text FROM spatial_ref_sys WHERE srid = 3857;
        SELECT postgis_extensions_upgrade();
        SELECT ST_X(ST_Transform(location, 990000)) BETWEEN 111e3 AND 112e3 FROM shop""",
    "postgis_raster": """CREATE TABLE tile AS SELECT ST_AddBand(ST_MakeEmptyRaster(4, 4, 0, 0, 1, -1, 0, 0, 4326), '8BUI'::text, 5) AS image;
        SELECT AddRasterConstraints('tile'::name, 'image'::name);
        SELECT ST_Transform(image, 3857), ST_AsJPEG(image), ST_AsTIFF(image), ST_DumpAsPolygons(image) FROM tile;
        SELECT ST_Value(ST_FromGDALRaster(ST_AsPNG(image)), 1, 1) = 5 FROM tile""",
    "postgres_fdw": """CREATE SERVER other FOREIGN DATA WRAPPER postgres_fdw OPTIONS (SERVER_OPTIONS);
        CREATE USER MAPPING FOR CURRENT_USER SERVER other OPTIONS (USER_OPTIONS); CREATE SCHEMA far;
        IMPORT FOREIGN SCHEMA public LIMIT TO (sale) FROM SERVER other INTO far; ANALYZE far.sale; SELECT id = 1 FROM far.sale""",
    "vector": """CREATE TABLE item AS SELECT ARRAY[n, 0, 0]::vector(3) AS embedding FROM generate_series(1, 100) n;
        CREATE INDEX ON item USING hnsw (embedding vector_l2_ops); CREATE INDEX ON item USING ivfflat (embedding vector_ip_ops) WITH (lists = 2);
        SET hnsw.ef_search = 100; SET ivfflat.probes = 2; SELECT embedding = '[3,0,0]' FROM item ORDER BY embedding <-> '[3,1,0]' LIMIT 1""",
}
