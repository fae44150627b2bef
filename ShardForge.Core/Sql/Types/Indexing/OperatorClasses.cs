using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.Types.Indexing;

/// <summary>How an operator class divides a value into the tokens of an inverted index.</summary>
internal enum TokenScheme
{
    None,
    Scalar,
    Array,
    Jsonb,
    JsonbPaths,
    Trigrams,
    Lexemes,
    Pairs,
    Interval,
}

/// <summary>The distance in whose order a vector index finds rows.</summary>
internal enum VectorMetric
{
    None,
    Euclidean,
    InnerProduct,
    Cosine,
}

/// <summary>An operator class of a method other than B-tree and hash. <paramref name="Type"/> is the name of its type.</summary>
internal sealed record OperatorClass(string Method, string Name, string Type, TokenScheme Tokens, bool IsDefault = true)
{
    /// <summary>The extension that brings the class, or null if it is built in.</summary>
    public string? Extension { get; init; }

    public VectorMetric Metric { get; init; }

    /// <summary>The OID of a built-in class.</summary>
    public uint Oid { get; init; }

    /// <summary>The type, if it is built in.</summary>
    public SqlType InputType => SqlTypes.TryGet(Type, out SqlType? type) ? type : SqlTypes.Unknown;

    public bool IsFor(SqlType type) => Type switch
    {
        "anyarray" => type.IsArray,
        "anyrange" => type.RangeElement is not null,
        "anymultirange" => type.MemberRange is not null,
        "anyenum" => type.Category == TypeCategory.Enum,
        _ => type.Name == Type && (!type.IsUserDefined || type.Template is not null),
    };

    /// <summary>Whether the class is for the type, or for one to which that is binary-coercible.</summary>
    public bool Accepts(SqlType type) => IsFor(type) || (Type == "inet" && type == SqlTypes.Cidr)
        || (Type == "cube" && type.Template?.Name == "earth")
        || (Type == "text" && type.IsString && type != SqlTypes.Char && type != SqlTypes.Name);
}

/// <summary>The operator classes of all index methods other than B-tree and hash.</summary>
internal static class OperatorClasses
{
    public const string Gin = "gin", Gist = "gist", SpGist = "spgist", Brin = "brin", Hnsw = "hnsw", Ivfflat = "ivfflat";

    private const uint FirstBrinOid = 10_200;

    private static readonly string[] s_fixed =
        ["int2", "int4", "int8", "oid", "float4", "float8", "numeric", "date", "time", "timetz",
            "timestamp", "timestamptz", "interval", "uuid"];

    private static readonly string[] s_strings = ["text", "bpchar", "bytea"];

    public static IReadOnlyList<OperatorClass> All { get; } =
    [
        new(Gin, "array_ops", "anyarray", TokenScheme.Array) { Oid = 10_064 },
        new(Gin, "jsonb_ops", "jsonb", TokenScheme.Jsonb) { Oid = 10_090 },
        new(Gin, "jsonb_path_ops", "jsonb", TokenScheme.JsonbPaths, IsDefault: false) { Oid = 10_091 },
        new(Gin, "tsvector_ops", "tsvector", TokenScheme.Lexemes) { Oid = 10_073 },
        new(Gist, "tsvector_ops", "tsvector", TokenScheme.Lexemes) { Oid = 10_072 },
        new(Gist, "tsquery_ops", "tsquery", TokenScheme.None) { Oid = 10_075 },
        new(Gist, "point_ops", "point", TokenScheme.None) { Oid = 10_061 },
        new(Gist, "box_ops", "box", TokenScheme.None) { Oid = 10_060 },
        new(Gist, "poly_ops", "polygon", TokenScheme.None) { Oid = 10_062 },
        new(Gist, "circle_ops", "circle", TokenScheme.None) { Oid = 10_063 },
        new(SpGist, "quad_point_ops", "point", TokenScheme.None) { Oid = 10_084 },
        new(Gist, "multirange_ops", "anymultirange", TokenScheme.None) { Oid = 10_082 },
        new(Gist, "range_ops", "anyrange", TokenScheme.Interval) { Oid = 10_078 },
        new(Gist, "inet_ops", "inet", TokenScheme.Interval, IsDefault: false) { Oid = 10_017 },
        new(SpGist, "range_ops", "anyrange", TokenScheme.Interval) { Oid = 10_079 },
        new(SpGist, "inet_ops", "inet", TokenScheme.Interval) { Oid = 10_018 },
        new(SpGist, "text_ops", "text", TokenScheme.Scalar) { Oid = 10_086 },
        .. BrinClasses().Select(static (each, i) => each with { Oid = FirstBrinOid + (uint)i }),
        new(Gin, "gin_trgm_ops", "text", TokenScheme.Trigrams, IsDefault: false) { Extension = "pg_trgm" },
        new(Gist, "gist_trgm_ops", "text", TokenScheme.Trigrams, IsDefault: false) { Extension = "pg_trgm" },
        new(Gin, "gin__int_ops", "_int4", TokenScheme.Array, IsDefault: false) { Extension = "intarray" },
        new(Gist, "gist__int_ops", "_int4", TokenScheme.Array) { Extension = "intarray" },
        new(Gist, "gist__intbig_ops", "_int4", TokenScheme.Array, IsDefault: false) { Extension = "intarray" },
        new(Gin, "gin_hstore_ops", "hstore", TokenScheme.Pairs) { Extension = "hstore" },
        new(Gist, "gist_hstore_ops", "hstore", TokenScheme.Pairs) { Extension = "hstore" },
        new(Gist, "gist_ltree_ops", "ltree", TokenScheme.None) { Extension = "ltree" },
        new(Gist, "gist_cube_ops", "cube", TokenScheme.None) { Extension = "cube" },
        .. Scalars(Gin, "btree_gin", "", ["varchar", "name", "char"]),
        .. Scalars(Gist, "btree_gist", "gist_", []),
        .. VectorClasses(),
    ];

    public static BuiltInExtension BtreeGin { get; } = new("btree_gin", "1.3", "GIN operator classes for scalar types", static _ => { })
    {
        OperatorClasses = Of("btree_gin"),
    };

    public static BuiltInExtension BtreeGist { get; } = new("btree_gist", "1.7", "GiST operator classes for scalar types", static _ => { })
    {
        OperatorClasses = Of("btree_gist"),
    };

    public static bool IsOfVectors(string? method) => method is Hnsw or Ivfflat;

    public static ExtensionOperatorClass[] Of(string extension) => [.. All.Where(each => each.Extension == extension)
        .Select(static each => new ExtensionOperatorClass(each.Name, each.Method, each.InputType, each.IsDefault))];

    /// <summary>Returns the class with a name, or the type's default class if the name is null.</summary>
    /// <exception cref="SqlException">There is no such class, or it is for another type.</exception>
    public static OperatorClass Get(string method, string? name, SqlType type)
    {
        if (name is null || method is "btree" or "hash")
            return FindDefault(method, type) ?? throw NoDefault(method, type);
        OperatorClass named = All.FirstOrDefault(each => each.Method == method && each.Name == name) ?? throw Missing(method, name);
        return named.Accepts(type) ? named
            : throw new SqlException(SqlState.DatatypeMismatch, $"operator class \"{name}\" does not accept data type {type}");
    }

    /// <remarks>B-tree and hash have a class here only for exclusion constraints, whose indexes are always inverted.</remarks>
    public static OperatorClass? FindDefault(string method, SqlType type) => method is "btree" or "hash"
        ? type.Format.HasOrder ? new OperatorClass(method, "", type.Name, TokenScheme.Scalar) : null
        : All.Where(each => each.Method == method && each.IsDefault && each.Accepts(type)).MinBy(each => !each.IsFor(type));

    public static SqlException Missing(string method, string name) =>
        new(SqlState.UndefinedObject, $"operator class \"{name}\" does not exist for access method \"{method}\"");

    public static SqlException NoDefault(string method, SqlType type) =>
        new(SqlState.UndefinedObject, $"data type {type} has no default operator class for access method \"{method}\"")
        {
            Hint = "You must specify an operator class for the index or define a default operator class for the data type.",
        };

    private static IEnumerable<OperatorClass> Scalars(string method, string extension, string prefix, string[] more) =>
        from type in (string[])[.. s_fixed, .. s_strings, "bool", "inet", "cidr", "bit", "varbit", "anyenum", .. more]
        let name = type == "anyenum" ? "enum" : type == "varbit" && method == Gist ? "vbit" : type
        select new OperatorClass(method, $"{prefix}{name}_ops", type, TokenScheme.Scalar) { Extension = extension };

    // The taxicab distance has a class, but no index serves it.
    private static IEnumerable<OperatorClass> VectorClasses() =>
        from method in (string[])[Hnsw, Ivfflat]
        from type in (string[])["vector", "halfvec"]
        from each in ((string Name, VectorMetric Metric)[])
            [("l2", VectorMetric.Euclidean), ("ip", VectorMetric.InnerProduct), ("cosine", VectorMetric.Cosine), ("l1", VectorMetric.None)]
        where method == Hnsw || each.Metric != VectorMetric.None
        select new OperatorClass(method, $"{type}_{each.Name}_ops", type, TokenScheme.None)
        {
            IsDefault = (method, type, each.Name) is (Ivfflat, "vector", "l2"),
            Extension = "vector",
            Metric = each.Metric,
        };

    private static IEnumerable<OperatorClass> BrinClasses()
    {
        foreach (string type in (string[])[.. s_fixed, .. s_strings, "name", "char", "inet", "bit", "varbit"])
        {
            yield return new(Brin, $"{type}_minmax_ops", type, TokenScheme.Scalar, IsDefault: type != "inet");
            if (type is not ("bit" or "varbit"))
                yield return new(Brin, $"{type}_bloom_ops", type, TokenScheme.Scalar, IsDefault: false);
            if (type == "inet" || s_fixed.Contains(type, StringComparer.Ordinal))
                yield return new(Brin, $"{type}_minmax_multi_ops", type, TokenScheme.Scalar, IsDefault: false);
        }

        yield return new(Brin, "inet_inclusion_ops", "inet", TokenScheme.Interval);
        yield return new(Brin, "range_inclusion_ops", "anyrange", TokenScheme.Interval);
    }
}
