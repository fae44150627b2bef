using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>A built-in row of <c>pg_operator</c>. Its oid is not PostgreSQL's, and can change with an upgrade.</summary>
internal sealed record BuiltInOperator(long Oid, SqlFunction Function)
{
    private const long FirstOid = 7_000;

    private static BuiltInOperator[] All =>
        field ??= [.. FunctionCatalog.BuiltIn.AllOperators.Select(static (each, i) => new BuiltInOperator(FirstOid + i, each))];

    public static IReadOnlyDictionary<string, SystemRows> Rows { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_operator"] = new SystemRows<BuiltInOperator>(static _ => All)
        {
            IsCached = true,
            ["oid"] = static each => Number(each.Oid),
            ["oprname"] = static each => Text(each.Function.Name),
            ["oprnamespace"] = static _ => Number(TypeRelations.PgCatalogOid),
            ["oprowner"] = static _ => Number(Role.Administrator.Oid),
            ["oprkind"] = static each => Letter(each.Function.Arguments.Count == 2 ? 'b' : 'l'),
            ["oprleft"] = static each => Number(each.Function.Arguments is [var left, _] ? left.Oid : 0),
            ["oprright"] = static each => Number(each.Function.Arguments[^1].Oid),
            ["oprresult"] = static each => Number(each.Function.Result.Oid),
        },
    };

    public static SqlFunction? Find(uint oid) => System.Array.Find(All, each => each.Oid == oid)?.Function;

    public static long? FindOid(string symbol, uint[] operands) => System.Array.Find(All,
        each => each.Function.Name == symbol && each.Function.Arguments.Select(static type => type.Oid).SequenceEqual(operands))?.Oid;

    /// <summary>Returns <c>conexclop</c>, the operators of an exclusion constraint.</summary>
    public static SqlValue OidsOf(ConstraintEntry constraint) => constraint is { Kind: 'x', Index: { } index }
        ? Cell.Array(SqlTypes.Oid, index.Index!.Operators.Zip(index.Columns, static (symbol, column) => OidOf(symbol, column.Type.Base)))
        : SqlValue.Null;

    private static SqlValue OidOf(string symbol, SqlType type)
    {
        try
        {
            SqlFunction found = OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, symbol, type, type, position: 0).Function;
            return Number(All.First(each => each.Function == found).Oid);
        }
        catch (SqlException error) when (error.SqlState == SqlState.UndefinedFunction)
        {
            // The operators of extensions are not listed.
            return Number(0);
        }
    }
}
