using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>Names that PostgreSQL knows and this server does not, so that they are refused as not supported instead of as
/// misspelt.</summary>
internal static class MissingFeatures
{
    private static readonly HashSet<string> s_types =
    [
        "money", "xml", "tsvector", "tsquery", "regconfig", "regdictionary", "point", "line", "lseg", "box", "path", "polygon", "circle",
        "macaddr", "macaddr8", "pg_lsn", "pg_snapshot", "txid_snapshot", "tid", "cid", "xid8", "refcursor", "regoper", "regoperator",
        "int4multirange", "int8multirange", "nummultirange", "tsmultirange", "tstzmultirange", "datemultirange", "anymultirange",
        "anycompatiblenonarray", "anycompatiblerange", "anycompatiblemultirange", "cstring", "internal",
    ];

    private static readonly HashSet<string> s_functions =
    [
        "to_tsvector", "to_tsquery", "plainto_tsquery", "phraseto_tsquery", "websearch_to_tsquery", "ts_headline", "ts_debug",
        "array_to_tsvector", "json_to_tsvector", "jsonb_to_tsvector", "range_agg", "multirange", "xpath", "xpath_exists", "xmlcomment",
        "query_to_xml", "table_to_xml", "lo_create", "lo_creat", "lo_open", "lo_get", "lo_from_bytea", "lo_import", "lo_unlink",
        "crypt", "gen_salt", "encrypt", "decrypt", "pgp_sym_encrypt", "pgp_sym_decrypt", "pgp_pub_encrypt", "pgp_pub_decrypt",
    ];

    public static bool IsType(ObjectName name) => name.Schema is null or "pg_catalog" && s_types.Contains(name.Name);

    public static bool IsFunction(ObjectName name) => IsType(name) || s_functions.Contains(name.Name);
}
