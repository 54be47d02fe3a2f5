// SQL expressions that print the CREATE statement of an object for which PostgreSQL has no pg_get_*def() function. In
// each of them, x is the object's catalog row. The result is NULL for an object that they cannot create.
//
// Source: "System Catalogs" and "SQL Commands" in the manuals of PostgreSQL 14 to 19.

#pragma once

namespace helium::diff::schema {

inline constexpr char kCreateAggregate[] = R"(
  SELECT format('CREATE AGGREGATE %s.%I(%s) (%s)', pronamespace::regnamespace, proname,
    coalesce(nullif(pg_get_function_arguments(x.oid), ''), '*'),
    concat_ws(', ', 'SFUNC = ' || aggtransfn, 'STYPE = ' || format_type(aggtranstype, NULL),
      'SSPACE = ' || nullif(aggtransspace, 0), 'INITCOND = ' || quote_literal(agginitval),
      'FINALFUNC = ' || nullif(aggfinalfn::text, '-'), CASE WHEN aggfinalextra THEN 'FINALFUNC_EXTRA' END,
      'FINALFUNC_MODIFY = ' || CASE aggfinalmodify WHEN 'r' THEN 'READ_ONLY' WHEN 's' THEN 'SHAREABLE' ELSE 'READ_WRITE' END,
      'COMBINEFUNC = ' || nullif(aggcombinefn::text, '-'), 'SERIALFUNC = ' || nullif(aggserialfn::text, '-'),
      'DESERIALFUNC = ' || nullif(aggdeserialfn::text, '-'), 'MSFUNC = ' || nullif(aggmtransfn::text, '-'),
      'MINVFUNC = ' || nullif(aggminvtransfn::text, '-'), 'MSTYPE = ' || format_type(nullif(aggmtranstype, 0), NULL),
      'MSSPACE = ' || nullif(aggmtransspace, 0), 'MINITCOND = ' || quote_literal(aggminitval),
      'MFINALFUNC = ' || nullif(aggmfinalfn::text, '-'), CASE WHEN aggmfinalextra THEN 'MFINALFUNC_EXTRA' END,
      CASE WHEN aggmtranstype <> 0 THEN 'MFINALFUNC_MODIFY = ' ||
        CASE aggmfinalmodify WHEN 'r' THEN 'READ_ONLY' WHEN 's' THEN 'SHAREABLE' ELSE 'READ_WRITE' END END,
      (SELECT format('SORTOP = OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname) FROM pg_operator WHERE oid = aggsortop),
      'PARALLEL = ' || CASE proparallel WHEN 's' THEN 'SAFE' WHEN 'r' THEN 'RESTRICTED' END,
      CASE aggkind WHEN 'h' THEN 'HYPOTHETICAL' END))
  FROM pg_aggregate WHERE aggfnoid = x.oid)";

inline constexpr char kCreateOperator[] = R"(
  SELECT format('CREATE OPERATOR %s.%s (%s)', oprnamespace::regnamespace, oprname,
    concat_ws(', ', 'FUNCTION = ' || oprcode, 'LEFTARG = ' || format_type(nullif(oprleft, 0), NULL),
      'RIGHTARG = ' || format_type(oprright, NULL),
      (SELECT format('COMMUTATOR = OPERATOR(%s.%s)', o.oprnamespace::regnamespace, o.oprname) FROM pg_operator o WHERE o.oid = x.oprcom),
      (SELECT format('NEGATOR = OPERATOR(%s.%s)', o.oprnamespace::regnamespace, o.oprname) FROM pg_operator o WHERE o.oid = x.oprnegate),
      'RESTRICT = ' || nullif(oprrest::text, '-'), 'JOIN = ' || nullif(oprjoin::text, '-'),
      CASE WHEN oprcanhash THEN 'HASHES' END, CASE WHEN oprcanmerge THEN 'MERGES' END))
  WHERE oprcode::oid <> 0)";

inline constexpr char kCreateCast[] = R"(
  format('CREATE CAST (%s AS %s) %s%s', format_type(castsource, NULL), format_type(casttarget, NULL),
    CASE castmethod WHEN 'b' THEN 'WITHOUT FUNCTION' WHEN 'i' THEN 'WITH INOUT'
                    ELSE 'WITH FUNCTION ' || castfunc::regprocedure END,
    CASE castcontext WHEN 'a' THEN ' AS ASSIGNMENT' WHEN 'i' THEN ' AS IMPLICIT' END))";

// The column of the locale has another name in each of the versions 14, 15 and 17.
inline constexpr char kCreateCollation[] = R"(
  SELECT format('CREATE COLLATION %s.%I (%s)', collnamespace::regnamespace, collname,
    concat_ws(', ', 'PROVIDER = ' || CASE collprovider WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' ELSE 'libc' END,
      CASE collprovider WHEN 'c' THEN format('LC_COLLATE = %L, LC_CTYPE = %L', collcollate, collctype)
        ELSE format('LOCALE = %L', coalesce(j->>'colllocale', j->>'colliculocale', j->>'collcollate')) END,
      'RULES = ' || quote_literal(j->>'collicurules'), CASE WHEN NOT collisdeterministic THEN 'DETERMINISTIC = false' END))
  FROM to_jsonb(x) j)";

inline constexpr char kCreateRange[] = R"(
  SELECT format('CREATE TYPE %s AS RANGE (%s)', format_type(x.oid, NULL),
    concat_ws(', ', 'SUBTYPE = ' || format_type(rngsubtype, NULL), 'MULTIRANGE_TYPE_NAME = ' || format_type(rngmultitypid, NULL),
      (SELECT format('SUBTYPE_OPCLASS = %s.%I', opcnamespace::regnamespace, opcname) FROM pg_opclass WHERE oid = rngsubopc),
      'COLLATION = ' || nullif(rngcollation, 0)::regcollation, 'SUBTYPE_DIFF = ' || nullif(rngsubdiff::text, '-')))
  FROM pg_range WHERE rngtypid = x.oid AND rngcanonical::oid = 0)";

inline constexpr char kCreateDictionary[] = R"(
  SELECT format('CREATE TEXT SEARCH DICTIONARY %s (TEMPLATE = %s.%I%s)', x.oid::regdictionary,
                tmplnamespace::regnamespace, tmplname, ', ' || nullif(dictinitoption, ''))
  FROM pg_ts_template WHERE oid = dicttemplate)";

inline constexpr char kCreateSearchConfiguration[] = R"(
  SELECT concat_ws(E';\n',
    format('CREATE TEXT SEARCH CONFIGURATION %s (PARSER = %s.%I)', x.oid::regconfig, prsnamespace::regnamespace, prsname),
    (SELECT string_agg(format('ALTER TEXT SEARCH CONFIGURATION %s ADD MAPPING FOR %I WITH %s', x.oid::regconfig, alias, names),
                       E';\n' ORDER BY tokid)
     FROM ts_token_type(cfgparser), LATERAL (
       SELECT string_agg(mapdict::regdictionary::text, ', ' ORDER BY mapseqno) FROM pg_ts_config_map
       WHERE mapcfg = x.oid AND maptokentype = tokid) d (names) WHERE names IS NOT NULL))
  FROM pg_ts_parser WHERE oid = cfgparser)";

}  // namespace helium::diff::schema
