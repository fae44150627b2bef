using ShardForge.Sql.Catalog;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The functions on which PostgreSQL's <c>information_schema</c> is built. Scaffolding tools call them directly.</summary>
internal static class InformationFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddFact(catalog, "char_max_length", TypeFacts.LengthOf);
        AddFact(catalog, "char_octet_length", TypeFacts.BytesOf);
        AddFact(catalog, "numeric_precision", TypeFacts.PrecisionOf);
        AddFact(catalog, "numeric_precision_radix", static (type, _) => TypeFacts.RadixOf(type));
        AddFact(catalog, "numeric_scale", TypeFacts.ScaleOf);
        AddFact(catalog, "datetime_precision", TypeFacts.TimePrecisionOf);
        AddFact(catalog, "interval_type", TypeFacts.IntervalFieldsOf, "text");
        AddThroughDomain(catalog, "_pg_truetypid(any, any) oid", "atttypid", "typbasetype");
        AddThroughDomain(catalog, "_pg_truetypmod(any, any) int4", "atttypmod", "typtypmod");
        Add(catalog, "_pg_index_position(oid, int2) int4", static (arguments, server, _) =>
            server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? relation) && relation.Index is { } index
            && index.ShownColumnsIn(relation.Table!).ToList()
                .FindIndex(id => (relation.Owner!.FindColumn(id)?.Number ?? 0) == arguments[1].Integer) is >= 0 and int at
                ? Cell.Number(at + 1) : SqlValue.Null);
    }

    private static void AddFact(FunctionCatalog catalog, string name, Func<SqlType, int, SqlValue> fact, string result = "int4") =>
        catalog.Add($"_pg_{name}(oid, int4) {result}", (arguments, _) =>
            SqlTypes.TryGet(OidOf(arguments[0]), out SqlType? type) ? fact(type, (int)arguments[1].Integer) : SqlValue.Null);

    // The arguments are a row of pg_attribute and the row of its type.
    private static void AddThroughDomain(FunctionCatalog catalog, string signature, string ofColumn, string ofDomain) =>
        catalog.AddBound(signature, types =>
        {
            (int column, int kind, int domain) = (IndexOf(types[0], ofColumn), IndexOf(types[1], "typtype"), IndexOf(types[1], ofDomain));
            return (arguments, _) => arguments[1].Record.Values[kind].Text == "d"
                ? arguments[1].Record.Values[domain] : arguments[0].Record.Values[column];
        });

    private static int IndexOf(SqlType row, string field) =>
        row.Definition is null && row.Fields?.ToList().FindIndex(each => each.Name == field) is >= 0 and int at ? at
        : throw new SqlException(SqlState.UndefinedFunction, "the function takes a row of pg_attribute and a row of pg_type");
}
