using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Types;

/// <summary>The built-in types, with PostgreSQL's OIDs.</summary>
internal static class SqlTypes
{
    public static readonly SqlType Boolean = new()
    {
        Name = "bool",
        Oid = 16,
        ArrayOid = 1000,
        DisplayName = "boolean",
        Length = 1,
        Category = TypeCategory.Boolean,
        IsPreferred = true,
        Format = new BooleanFormat(),
    };

    public static readonly SqlType Bytea = Of("bytea", 17, 1001, TypeCategory.User, new ByteaFormat());
    public static readonly SqlType InternalChar = Of("char", 18, 1002, TypeCategory.Internal, new InternalCharFormat(), "\"char\"", 1);
    public static readonly SqlType Name = Of("name", 19, 1003, TypeCategory.String, new NameFormat(), length: 64);
    public static readonly SqlType Int8 = Of("int8", 20, 1016, TypeCategory.Numeric, new IntegerFormat("bigint", 8), "bigint", 8);
    public static readonly SqlType Int2 = Of("int2", 21, 1005, TypeCategory.Numeric, new IntegerFormat("smallint", 2), "smallint", 2);
    public static readonly SqlType Int4 = Of("int4", 23, 1007, TypeCategory.Numeric, new IntegerFormat("integer", 4), "integer", 4);
    public static readonly SqlType RegProc = Of(
        "regproc", 24, 1008, TypeCategory.Numeric, new ObjectNameFormat(NamedKind.Function), length: 4);
    public static readonly SqlType Int2Vector = Vector("int2vector", 22, 1006, Int2);

    public static readonly SqlType Text = new()
    {
        Name = "text",
        Oid = 25,
        ArrayOid = 1009,
        DisplayName = "text",
        Category = TypeCategory.String,
        IsPreferred = true,
        Format = new TextFormat(),
    };

    public static readonly SqlType Oid = new()
    {
        Name = "oid",
        Oid = 26,
        ArrayOid = 1028,
        DisplayName = "oid",
        Length = 4,
        Category = TypeCategory.Numeric,
        IsPreferred = true,
        Format = new OidFormat("oid"),
    };

    public static readonly SqlType Xid = Of("xid", 28, 1011, TypeCategory.User, new OidFormat("xid"), length: 4);
    public static readonly SqlType Cid = Of("cid", 29, 1012, TypeCategory.User, new OidFormat("cid"), length: 4);
    public static readonly SqlType Lsn = Of("pg_lsn", 3220, 3221, TypeCategory.User, new LsnFormat(), length: 8);
    public static readonly SqlType Xml = Of("xml", 142, 143, TypeCategory.User, new XmlFormat());
    public static readonly SqlType Point = Of("point", 600, 1017, TypeCategory.Geometric, new PointFormat(), length: 16);

    /// <summary>The other geometric types.</summary>
    public static readonly IReadOnlyList<SqlType> Shapes =
    [
        Of("lseg", 601, 1018, TypeCategory.Geometric, new ShapeFormat("lseg"), length: 32),
        Of("path", 602, 1019, TypeCategory.Geometric, new ShapeFormat("path")),
        Of("box", 603, 1020, TypeCategory.Geometric, new ShapeFormat("box"), length: 32),
        Of("polygon", 604, 1027, TypeCategory.Geometric, new ShapeFormat("polygon")),
        Of("line", 628, 629, TypeCategory.Geometric, new ShapeFormat("line"), length: 24),
        Of("circle", 718, 719, TypeCategory.Geometric, new ShapeFormat("circle"), length: 24),
    ];

    public static readonly SqlType Xid8 = Of("xid8", 5069, 271, TypeCategory.User, new Xid8Format(), length: 8);
    public static readonly SqlType Snapshot = Of("pg_snapshot", 5038, 5039, TypeCategory.User, new SnapshotFormat());
    public static readonly SqlType TxidSnapshot =
        Of("txid_snapshot", 2970, 2949, TypeCategory.User, new SnapshotFormat());
    public static readonly SqlType Tid = Of("tid", 27, 1010, TypeCategory.User, new TidFormat(), length: 6);
    public static readonly SqlType Json = Of("json", 114, 199, TypeCategory.User, new JsonFormat());
    public static readonly SqlType Float4 = Of("float4", 700, 1021, TypeCategory.Numeric, new FloatFormat(isSingle: true), "real", 4);

    public static readonly SqlType Float8 = new()
    {
        Name = "float8",
        Oid = 701,
        ArrayOid = 1022,
        DisplayName = "double precision",
        Length = 8,
        Category = TypeCategory.Numeric,
        IsPreferred = true,
        Format = new FloatFormat(isSingle: false),
    };

    /// <summary>The type of a string literal or NULL whose type has not been resolved yet.</summary>
    public static readonly SqlType Unknown = Of("unknown", 705, 0, TypeCategory.Unknown, new TextFormat(), length: -2);

    public static readonly SqlType Char = Of("bpchar", 1042, 1014, TypeCategory.String, new PaddedTextFormat(), "character");
    public static readonly SqlType VarChar = Of("varchar", 1043, 1015, TypeCategory.String, new TextFormat(), "character varying");
    public static readonly SqlType Date = Of("date", 1082, 1182, TypeCategory.DateTime, new DateFormat(), length: 4);
    public static readonly SqlType Time = Of("time", 1083, 1183, TypeCategory.DateTime, new TimeFormat(), "time without time zone", 8);

    public static readonly SqlType Timestamp = Of(
        "timestamp", 1114, 1115, TypeCategory.DateTime, new TimestampFormat(hasZone: false), "timestamp without time zone", 8);

    public static readonly SqlType TimestampTz = new()
    {
        Name = "timestamptz",
        Oid = 1184,
        ArrayOid = 1185,
        DisplayName = "timestamp with time zone",
        Length = 8,
        Category = TypeCategory.DateTime,
        IsPreferred = true,
        Format = new TimestampFormat(hasZone: true),
    };

    public static readonly SqlType Interval = new()
    {
        Name = "interval",
        Oid = 1186,
        ArrayOid = 1187,
        DisplayName = "interval",
        Length = 16,
        Category = TypeCategory.TimeSpan,
        IsPreferred = true,
        Format = new IntervalFormat(),
    };

    public static readonly SqlType TimeTz = Of("timetz", 1266, 1270, TypeCategory.DateTime, new TimeTzFormat(), "time with time zone", 12);
    public static readonly SqlType Bit = Of("bit", 1560, 1561, TypeCategory.BitString, new BitFormat(), "\"bit\"");

    public static readonly SqlType VarBit = new()
    {
        Name = "varbit",
        Oid = 1562,
        ArrayOid = 1563,
        DisplayName = "bit varying",
        Category = TypeCategory.BitString,
        IsPreferred = true,
        Format = new BitFormat(),
    };

    public static readonly SqlType Inet = new()
    {
        Name = "inet",
        Oid = 869,
        ArrayOid = 1041,
        DisplayName = "inet",
        Category = TypeCategory.Network,
        IsPreferred = true,
        Format = new NetworkFormat(isNetwork: false),
    };

    public static readonly SqlType Cidr = Of("cidr", 650, 651, TypeCategory.Network, new NetworkFormat(isNetwork: true));
    public static readonly SqlType MacAddress =
        Of("macaddr", 829, 1040, TypeCategory.User, new MacAddressFormat(), length: 6);
    public static readonly SqlType MacAddress8 =
        Of("macaddr8", 774, 775, TypeCategory.User, new MacAddress8Format(), length: 8);
    public static readonly SqlType Money = Of("money", 790, 791, TypeCategory.Numeric, new MoneyFormat(), length: 8);
    public static readonly SqlType Numeric = Of("numeric", 1700, 1231, TypeCategory.Numeric, new NumericFormat());
    public static readonly SqlType RefCursor = Of("refcursor", 1790, 2201, TypeCategory.User, new TextFormat());
    public static readonly SqlType RegClass = Of(
        "regclass", 2205, 2210, TypeCategory.Numeric, new ObjectNameFormat(NamedKind.Relation), length: 4);
    public static readonly SqlType RegType = Of(
        "regtype", 2206, 2211, TypeCategory.Numeric, new ObjectNameFormat(NamedKind.Type), length: 4);
    public static readonly SqlType Uuid = Of("uuid", 2950, 2951, TypeCategory.User, new UuidFormat(), length: 16);
    public static readonly SqlType Jsonb = Of("jsonb", 3802, 3807, TypeCategory.User, new JsonbFormat());
    public static readonly SqlType JsonPath = Of("jsonpath", 4072, 4073, TypeCategory.User, new JsonPathFormat());
    public static readonly SqlType RegNamespace = Of("regnamespace", 4089, 4090, TypeCategory.Numeric,
        new ObjectNameFormat(NamedKind.Schema), length: 4);
    public static readonly SqlType RegRole = Of(
        "regrole", 4096, 4097, TypeCategory.Numeric, new ObjectNameFormat(NamedKind.Role), length: 4);
    public static readonly SqlType RegProcedure = Of("regprocedure", 2202, 2207, TypeCategory.Numeric,
        new ObjectNameFormat(NamedKind.Procedure), length: 4);
    public static readonly SqlType RegOper = Of("regoper", 2203, 2208, TypeCategory.Numeric,
        new ObjectNameFormat(NamedKind.Symbol), length: 4);
    public static readonly SqlType RegOperator = Of("regoperator", 2204, 2209, TypeCategory.Numeric,
        new ObjectNameFormat(NamedKind.Operator), length: 4);
    public static readonly SqlType RegCollation = Of("regcollation", 4191, 4192, TypeCategory.Numeric,
        new ObjectNameFormat(NamedKind.Collation), length: 4);

    public static readonly SqlType TsVector = Of("tsvector", 3614, 3643, TypeCategory.User, new TsVectorFormat());
    public static readonly SqlType TsQuery = Of("tsquery", 3615, 3645, TypeCategory.User, new TsQueryFormat());
    public static readonly SqlType RegConfig = Of("regconfig", 3734, 3735, TypeCategory.Numeric,
        new TextSearchNameFormat<TextSearchConfiguration>("regconfig"), length: 4);
    public static readonly SqlType RegDictionary = Of("regdictionary", 3769, 3770, TypeCategory.Numeric,
        new TextSearchNameFormat<TextSearchDictionary>("regdictionary"), length: 4);

    public static readonly SqlType Int4Range = Range("int4range", 3904, 3905, Int4);
    public static readonly SqlType NumRange = Range("numrange", 3906, 3907, Numeric);
    public static readonly SqlType TsRange = Range("tsrange", 3908, 3909, Timestamp);
    public static readonly SqlType TstzRange = Range("tstzrange", 3910, 3911, TimestampTz);
    public static readonly SqlType DateRange = Range("daterange", 3912, 3913, Date);
    public static readonly SqlType Int8Range = Range("int8range", 3926, 3927, Int8);

    public static IReadOnlyList<SqlType> Multiranges { get; } =
    [
        Multirange(4451, 6150, Int4Range), Multirange(4532, 6151, NumRange), Multirange(4533, 6152, TsRange),
        Multirange(4534, 6153, TstzRange), Multirange(4535, 6155, DateRange), Multirange(4536, 6157, Int8Range),
    ];

    // Types that only pg_catalog columns use.
    public static readonly SqlType OidVector = Vector("oidvector", 30, 1013, Oid);
    public static readonly SqlType NodeTree = Of("pg_node_tree", 194, 0, TypeCategory.Internal, new TextFormat());
    public static readonly SqlType AclItem = Of("aclitem", 1033, 1034, TypeCategory.User, new TextFormat(), length: 12);

    // Pseudo-types, for anonymous records and function signatures. No column can have them.
    public static readonly SqlType Record = Of("record", 2249, 2287, TypeCategory.Pseudo, new RecordFormat());
    public static readonly SqlType CString = Of("cstring", 2275, 1263, TypeCategory.Pseudo, new TextFormat(), length: -2);
    public static readonly SqlType Void = Of("void", 2278, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType Trigger = Of("trigger", 2279, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType EventTrigger =
        Of("event_trigger", 3838, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType DdlCommand =
        Of("pg_ddl_command", 32, 0, TypeCategory.Pseudo, new DdlCommandFormat(), length: 8);
    public static readonly SqlType Any = Of("any", 2276, 0, TypeCategory.Pseudo, new TextFormat(), "\"any\"", 4);
    public static readonly SqlType AnyElement = Of("anyelement", 2283, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType AnyArray = Of("anyarray", 2277, 0, TypeCategory.Pseudo, new TextFormat());
    public static readonly SqlType AnyRange = Of("anyrange", 3831, 0, TypeCategory.Pseudo, new TextFormat());
    public static readonly SqlType AnyMultirange = Of("anymultirange", 4537, 0, TypeCategory.Pseudo, new TextFormat());
    public static readonly SqlType AnyNonArray = Of("anynonarray", 2776, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType AnyEnum = Of("anyenum", 3500, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType AnyCompatible = Of("anycompatible", 5077, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType AnyCompatibleArray = Of("anycompatiblearray", 5078, 0, TypeCategory.Pseudo, new TextFormat());
    public static readonly SqlType AnyCompatibleNonArray =
        Of("anycompatiblenonarray", 5079, 0, TypeCategory.Pseudo, new TextFormat(), length: 4);
    public static readonly SqlType AnyCompatibleRange =
        Of("anycompatiblerange", 5080, 0, TypeCategory.Pseudo, new TextFormat());

    /// <summary>All built-in types except their array types.</summary>
    public static IReadOnlyList<SqlType> All { get; } =
    [
        Boolean, Bytea, InternalChar, Name, Int8, Int2, Int4, RegProc, Text, Oid, Xid, Json, Float4, Float8, Unknown, Char, VarChar, Date,
            Time,
        Timestamp, TimestampTz, Interval, TimeTz, Bit, VarBit, Numeric, RegClass, RegType, Uuid, Jsonb, JsonPath, RegNamespace, RegRole,
        RegProcedure, RegCollation, Int2Vector, OidVector, NodeTree, AclItem, Xid8, Snapshot, TxidSnapshot, Tid,
        TsVector, TsQuery, RegConfig, RegDictionary, RegOper, RegOperator,
        Int4Range, NumRange, TsRange, TstzRange, DateRange, Int8Range, Inet, Cidr, MacAddress, MacAddress8, Money,
        RefCursor, Record, Void, Trigger, Any, AnyElement, AnyArray, AnyRange, AnyNonArray, AnyEnum, AnyCompatible, AnyCompatibleArray,
        AnyCompatibleNonArray, AnyCompatibleRange, Cid, Lsn, Xml, Point, CString, AnyMultirange, EventTrigger, DdlCommand, .. Multiranges,
        .. Shapes,
    ];

    public static IReadOnlyList<SqlType> WithArrays { get; } = [.. All, .. Arrays()];

    private static readonly Dictionary<string, SqlType> s_byName = WithArrays.ToDictionary(type => type.Name,
        StringComparer.Ordinal);

    private static readonly Dictionary<uint, SqlType> s_byOid = s_byName.Values.ToDictionary(type => type.Oid);

    /// <summary>Finds a built-in type by its <c>pg_type</c> name, such as <c>int4</c> or <c>_int4</c>.</summary>
    public static bool TryGet(string name, [NotNullWhen(true)] out SqlType? type) => s_byName.TryGetValue(name, out type);

    public static bool TryGet(uint oid, [NotNullWhen(true)] out SqlType? type) => s_byOid.TryGetValue(oid, out type);

    /// <summary>
    /// Returns a type that equals <see cref="Record"/> but has known fields, so that the binder can resolve field selections.
    /// </summary>
    public static SqlType RecordOf(IReadOnlyList<TypeField> fields, RecordFormat? format = null) => new()
    {
        Name = Record.Name,
        Oid = Record.Oid,
        ArrayOid = Record.ArrayOid,
        DisplayName = Record.DisplayName,
        Category = Record.Category,
        Format = format ?? Record.Format,
        Fields = fields,
    };

    /// <summary>Returns the multirange type of a range type. Only the built-in range types have one.</summary>
    public static SqlType? MultirangeOf(SqlType? range) => Multiranges.FirstOrDefault(type => type.MemberRange == range);

    private static IEnumerable<SqlType> Arrays() => All.Where(type => type.ArrayOid != 0).Select(type => type.Array);

    private static SqlType Range(string name, uint oid, uint arrayOid, SqlType element) => new()
    {
        Name = name,
        Oid = oid,
        ArrayOid = arrayOid,
        DisplayName = name,
        Category = TypeCategory.Range,
        RangeElement = element,
        Format = new RangeFormat(element),
    };

    private static SqlType Multirange(uint oid, uint arrayOid, SqlType range) => new()
    {
        Name = $"{range.Name[..^"range".Length]}multirange",
        Oid = oid,
        ArrayOid = arrayOid,
        DisplayName = $"{range.Name[..^"range".Length]}multirange",
        Category = TypeCategory.Range,
        MemberRange = range,
        Format = new MultirangeFormat(range),
    };

    private static SqlType Vector(string name, uint oid, uint arrayOid, SqlType element) => new()
    {
        Name = name,
        Oid = oid,
        ArrayOid = arrayOid,
        DisplayName = name,
        Category = TypeCategory.Array,
        Element = element,
        Format = new VectorFormat(name, element),
    };

    private static SqlType Of(
        string name, uint oid, uint arrayOid, TypeCategory category, TypeFormat format, string? displayName = null,
            short length = -1) => new()
            {
                Name = name,
                Oid = oid,
                ArrayOid = arrayOid,
                DisplayName = displayName ?? name,
                Length = length,
                Category = category,
                Format = format,
            };
}
