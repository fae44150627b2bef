using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_catalog</c> relations that describe built-in types, casts, functions, access methods and operator classes.</summary>
internal static class TypeRelations
{
    public const uint PgCatalogOid = 11;
    private const uint InternalLanguage = 12, FirstCastOid = 10_000;

    private sealed record Method(uint Oid, string Name, string Handler, char Kind);

    private sealed record Cast(long Oid, SqlCast Rule)
    {
        /// <summary>The function with the target's name, or null if the cast needs none or that is not listed.</summary>
        public BuiltInFunction? Function => Rule.Body is null ? null : BuiltInFunction.All.FirstOrDefault(each =>
            each.Name == Rule.Target.Name && each.Arguments is [var source] && source == Rule.Source.Name);
    }

    private sealed record Language(uint Oid, string Name, bool IsTrusted, bool IsProcedural);

    private static readonly Method[] s_methods =
    [
        new(2, "heap", "heap_tableam_handler", 't'), new(403, "btree", "bthandler", 'i'), new(405, "hash", "hashhandler", 'i'),
        new(783, "gist", "gisthandler", 'i'), new(2742, "gin", "ginhandler", 'i'), new(4000, "spgist", "spghandler", 'i'),
        new(3580, "brin", "brinhandler", 'i'),
        new(15_040, "hnsw", "hnswhandler", 'i'), new(15_041, "ivfflat", "ivfflathandler", 'i'),
    ];

    private static readonly Language[] s_languages =
    [
        new(InternalLanguage, "internal", IsTrusted: false, IsProcedural: false), new(13, "c", IsTrusted: false, IsProcedural: false),
        new(14, "sql", IsTrusted: true, IsProcedural: false), new(13_563, "plpgsql", IsTrusted: true, IsProcedural: true),
    ];

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_type"] = new SystemRows<SqlType>(static _ => SqlTypes.WithArrays.Union([SqlTypes.Unknown]))
        {
            IsBuiltIn = true,
            IsCached = true,
            ["oid"] = static type => Number(type.Oid),
            ["typname"] = static type => Text(type.Name),
            ["typnamespace"] = static _ => Number(PgCatalogOid),
            ["typowner"] = static _ => Number(Role.Administrator.Oid),
            ["typlen"] = static type => Number(type.Length),
            ["typbyval"] = static type => Flag(BaseType.Of(type).IsByValue),
            ["typtype"] = static type =>
                Letter(type.IsPseudo ? 'p' : type.MemberRange is not null ? 'm' : type.RangeElement is null ? 'b' : 'r'),
            ["typcategory"] = static type => Letter((char)type.Category),
            ["typispreferred"] = static type => Flag(type.IsPreferred),
            ["typisdefined"] = static _ => Flag(true),
            ["typdelim"] = static type => Letter(type.Format.Delimiter),
            ["typsubscript"] = static type => FunctionOf(type, 7),
            ["typelem"] = static type => Number(type.Element?.Oid ?? (type == SqlTypes.Name ? SqlTypes.InternalChar.Oid : 0)),
            ["typarray"] = static type => Number(type.ArrayOid),
            ["typinput"] = static type => FunctionOf(type, 0),
            ["typoutput"] = static type => FunctionOf(type, 1),
            ["typreceive"] = static type => FunctionOf(type, 2),
            ["typsend"] = static type => FunctionOf(type, 3),
            ["typmodin"] = static type => FunctionOf(type, 4),
            ["typmodout"] = static type => FunctionOf(type, 5),
            ["typanalyze"] = static type => FunctionOf(type, 6),
            ["typalign"] = static type => Letter(BaseType.Of(type).Alignment),
            ["typstorage"] = static type => Letter(BaseType.Of(type).Storage),
            ["typtypmod"] = static _ => Number(-1),
            ["typcollation"] = static type => Number(BaseType.Of(type).Collation),
        },
        ["pg_proc"] = new SystemRows<BuiltInFunction>(static _ => BuiltInFunction.All)
        {
            IsBuiltIn = true,
            IsCached = true,
            ["oid"] = static function => Number(function.Oid),
            ["proname"] = static function => Text(function.Name),
            ["pronamespace"] = static _ => Number(PgCatalogOid),
            ["proowner"] = static _ => Number(Role.Administrator.Oid),
            ["prolang"] = static _ => Number(InternalLanguage),
            ["procost"] = static _ => SqlValue.From(1.0),
            ["prorows"] = static function => SqlValue.From(function.GivesRows ? 1_000.0 : 0.0),
            ["prokind"] = static function => Letter(function.Kind),
            ["proisstrict"] = static function => Flag(function.IsStrict),
            ["proretset"] = static function => Flag(function.GivesRows),
            ["provolatile"] = static function => Letter(function.Volatility),
            ["proparallel"] = static _ => Letter('s'),
            ["pronargs"] = static function => Number(function.Arguments.Count),
            ["prorettype"] = static function => Number(OidOf(function.Result)),
            ["proargtypes"] = static function => Vector(SqlTypes.Oid, function.Arguments.Select(static name => Number(OidOf(name)))),
            ["prosrc"] = static function => Text(function.Name),
        },
        ["pg_opclass"] = new SystemRows<BaseType>(static _ => BaseType.All.Where(static type => type.OperatorClass != 0)
            .Append(BaseType.Of(SqlTypes.Int4.Array) with { Oid = SqlTypes.AnyArray.Oid }).DistinctBy(static type => type.OperatorClass))
        {
            IsCached = true,
            ["oid"] = static type => Number(type.OperatorClass),
            ["opcmethod"] = static _ => Number(ObjectRelations.BtreeMethod),
            ["opcname"] = static type => Text(type.OperatorClassName),
            ["opcnamespace"] = static _ => Number(PgCatalogOid),
            ["opcowner"] = static _ => Number(Role.Administrator.Oid),
            ["opcintype"] = static type => Number(type.Oid == SqlTypes.RegProc.Oid ? SqlTypes.Oid.Oid : type.Oid),
            ["opcdefault"] = static _ => Flag(true),
        },
        ["pg_cast"] = new SystemRows<Cast>(static _ => Casts.All().Select(static (cast, i) => new Cast(FirstCastOid + i, cast)))
        {
            IsCached = true,
            ["oid"] = static cast => Number(cast.Oid),
            ["castsource"] = static cast => Number(cast.Rule.Source.Oid),
            ["casttarget"] = static cast => Number(cast.Rule.Target.Oid),
            ["castfunc"] = static cast => Number(cast.Function?.Oid ?? 0),
            ["castcontext"] = static cast => Letter("iae"[(int)cast.Rule.Context]),
            ["castmethod"] = static cast => Letter(cast.Rule.Body is null ? 'b' : 'f'),
        },
        ["pg_am"] = new SystemRows<Method>(static server => s_methods.Where(
            each => !OperatorClasses.IsOfVectors(each.Name) || server.Catalog.Extensions.Find(VectorExtension.Name) is not null))
        {
            IsCached = true,
            ["oid"] = static method => Number(method.Oid),
            ["amname"] = static method => Text(method.Name),
            ["amtype"] = static method => Letter(method.Kind),
        },
        ["pg_language"] = new SystemRows<Language>(static _ => s_languages)
        {
            IsCached = true,
            ["oid"] = static language => Number(language.Oid),
            ["lanname"] = static language => Text(language.Name),
            ["lanowner"] = static _ => Number(Role.Administrator.Oid),
            ["lanispl"] = static language => Flag(language.IsProcedural),
            ["lanpltrusted"] = static language => Flag(language.IsTrusted),
        },
    };

    public static IEnumerable<(uint Oid, string Name)> Languages => s_languages.Select(static each => (each.Oid, each.Name));

    public static uint OidOfMethod(string name) => s_methods.First(each => each.Name == name).Oid;

    /// <summary>
    /// Returns the oid of a type's support function. <paramref name="place"/> is an index into <see cref="BaseType.Functions"/>.
    /// </summary>
    private static SqlValue FunctionOf(SqlType type, int place) =>
        Number(BuiltInFunction.Find(BaseType.Of(type).Functions[place])?.Oid ?? 0);

    /// <summary>
    /// Returns a type's oid. Pseudo-types that occur only in signatures are not implemented, so their oids are listed here.
    /// </summary>
    private static uint OidOf(string type) => type switch
    {
        "cstring" => 2_275,
        "internal" => 2_281,
        _ => SqlTypes.TryGet(type, out SqlType? found) ? found.Oid : 0,
    };
}
