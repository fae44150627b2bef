using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Collations in <c>pg_catalog</c> and <c>information_schema</c>.</summary>
internal static class CollationRelations
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_collation"] = new SystemRows<CollationDefinition>(Read)
        {
            IsCached = true,
            ["oid"] = static each => Number(each.Oid),
            ["collname"] = static each => Text(each.Name),
            ["collprovider"] = static each => Letter((char)each.Rules.Provider),
            ["collisdeterministic"] = static each => Flag(each.Rules.IsDeterministic),
            ["collencoding"] = static _ => Number(-1),
            ["collcollate"] = static each => LocaleOf(each, CollationProvider.Libc),
            ["collctype"] = static each => LocaleOf(each, CollationProvider.Libc),
            ["colliculocale"] = static each => LocaleOf(each, CollationProvider.Icu),
            ["collversion"] = static each => each.Rules.IsUserDefined ? Text(each.Version) : ActualVersionOf(each),
        }.With("collnamespace", static (each, context) => Number(context.Server!.Objects.FindSchema(each.Schema)!.Oid))
            .With("collowner", static (each, context) => Number(context.Server!.Catalog.Security.OwnerOf(each.Oid))),
        ["information_schema.collations"] = Named().With("pad_attribute", static (_, _) => Text("NO PAD")),
        ["information_schema.collation_character_set_applicability"] = Named().With("character_set_name", static (_, _) => Text("UTF8")),
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        Add(catalog, "pg_collation_actual_version(oid) text",
            static (arguments, server, _) => ActualVersionOf(
            server.Catalog.Collations.Find(OidOf(arguments[0]))
                ?? throw new SqlException(SqlState.UndefinedObject, $"collation with OID {arguments[0].Integer} does not exist")));
        Add(catalog, "pg_collation_is_visible(oid) bool", static (arguments, server, context) =>
            server.Catalog.Collations.Find(OidOf(arguments[0])) is { } found ? Flag(IsVisible(found, context)) : SqlValue.Null);
        catalog.AddBound("pg_collation_for(any) text", static types => (_, context) =>
            !types[0].IsCollatable ? throw new SqlException(SqlState.DatatypeMismatch, $"collations are not supported by type {types[0]}")
            : types[0].Collation == Collation.Indeterminate ? SqlValue.Null
            : Text(NameOf(context.Server!.Catalog.Collations.Find(CollationOf(types[0], context.Server!.Catalog))!, context)),
            Volatility.Stable, isStrict: false);
    }

    /// <summary>Returns the OID of the collation of a column or type, or 0 if the type is not collatable.</summary>
    public static uint CollationOf(SqlType type, CatalogImage catalog) =>
        type.Collation is { } collation ? catalog.Collations.Describe(collation).Oid : BaseType.Of(type).Collation;

    /// <summary>Returns the OID of the collation of an index's key column.</summary>
    public static uint CollationOf(RelationEntry index, int position, CatalogImage catalog) =>
        index.Index!.Columns[position].Collation is not 0 and uint oid ? oid : CollationOf(index.Columns[position].Type, catalog);

    /// <summary>Returns the COLLATE clause of a key column, which is left out where it is that of the table's column.</summary>
    public static string ClauseOf(Table table, IndexColumn column, EvaluationContext context)
    {
        CatalogImage catalog = table.Catalog ?? CatalogImage.Empty;
        CollationDefinition? found = column.Collation != 0 ? catalog.Collations.Find(column.Collation)
            : column.Expression is { } text && StoredSpelling.Read(text) is CollateExpression { Collation: var name }
                ? catalog.Collations.Find(name, name.Schema is { } schema ? [schema] : []) : null;
        return found is null ? "" : $" COLLATE {NameOf(found, context)}";
    }

    public static string NameOf(CollationDefinition collation, EvaluationContext context) =>
        (IsVisible(collation, context) ? "" : $"{Identifiers.Quote(collation.Schema)}.") + Identifiers.Quote(collation.Name);

    /// <summary>Adds the columns with which the SQL standard names a collation other than the default.</summary>
    public static SystemRows<T> WithCollation<T>(SystemRows<T> rows, Func<T, SqlType> typeOf)
        where T : class
    {
        return rows.With("collation_catalog", (row, context) => Text(Find(row, context) is null ? null : context.DatabaseName))
            .With("collation_schema", (row, context) => Text(Find(row, context)?.Schema))
            .With("collation_name", (row, context) => Text(Find(row, context)?.Name));

        CollationDefinition? Find(T row, EvaluationContext context) =>
            CollationOf(typeOf(row), context.Server!.Catalog) is not 0 and uint oid && oid != Collation.Default.Oid
                ? context.Server!.Catalog.Collations.Find(oid) : null;
    }

    private static bool IsVisible(CollationDefinition collation, EvaluationContext context) =>
        !collation.Rules.IsUserDefined || context.SearchPath.Contains(collation.Schema);

    private static IEnumerable<CollationDefinition> Read(ServerView server) => server.Catalog.Collations.All;

    private static SystemRows<CollationDefinition> Named() => new SystemRows<CollationDefinition>(Read)
    {
        IsCached = true,
        ["collation_schema"] = static each => Text(each.Schema),
        ["collation_name"] = static each => Text(each.Name),
    }.InDatabase("collation_catalog");

    private static SqlValue LocaleOf(CollationDefinition collation, CollationProvider provider) =>
        Text(collation.Rules.Provider == provider ? collation.Rules.Locale : null);

    private static SqlValue ActualVersionOf(CollationDefinition collation) =>
        Text(Icu.Instance is null ? null : CollationDefinitions.VersionOf(collation.Rules));
}
