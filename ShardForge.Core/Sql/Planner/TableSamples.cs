using ShardForge.Sql.Binder;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Planner;

/// <summary>Rewrites a table with TABLESAMPLE as a subquery that reads all rows and keeps some.</summary>
/// <remarks><code>
/// t tablesample bernoulli (10)       (select * from t where the row is in the sample) t
/// t tablesample system_rows (10)     (select * from t order by random() limit 10) t
/// </code>
/// There are no pages, so SYSTEM chooses each row by itself, as BERNOULLI does.
/// </remarks>
internal static class TableSamples
{
    public static QueryTable ToQuery(PlanContext plan, NamedTable source, Scope scope)
    {
        (TableSample sample, int at) = (source.Sample!, source.Position);
        bool countsRows = sample.Method.Name == "system_rows"
            && plan.Catalog.Extensions.Find(ExtensionFunctions.SampleRows.Name) is not null;
        if (!countsRows && sample.Method.Name is not ("system" or "bernoulli"))
            throw new SqlException(SqlState.UndefinedObject, $"tablesample method {sample.Method} does not exist", sample.Position);
        if (sample.Arguments is not [var size])
        {
            throw new SqlException(SqlState.InvalidSampleArgument,
                $"tablesample method {sample.Method} requires 1 argument, not {sample.Arguments.Count}", sample.Position);
        }

        if (countsRows && sample.Seed is not null)
            throw SqlException.NotSupported("REPEATABLE for the tablesample method system_rows", sample.Position);
        if (plan.FindView(source.Name) is { IsMaterialized: false }
            || (source.Name.Schema is null && scope.FindCte(source.Name.Name, at) is not null))
        {
            throw SqlException.NotSupported("TABLESAMPLE of anything but a table or a materialized view", at);
        }

        // The text of a stored definition is rewritten by its tokens, and these say nothing of the subquery.
        if (plan.Names is not null)
            throw SqlException.NotSupported("TABLESAMPLE in a stored definition", sample.Position);
        NamedTable table = source with { Sample = null, Alias = null };
        SelectBody all = new(at, [new SelectItem(at, new AllColumns(at, []), null)]) { From = [table] };
        FunctionCall test = CallParser.BuiltIn(
            at, "tablesample", sample.Seed is null ? [size] : [size, sample.Seed, new ColumnReference(at, ["ctid"])]);
        Query query = countsRows
            ? new(at, all) { OrderBy = [new SortItem(at, CallParser.BuiltIn(at, "random"), IsDescending: false, null)], Limit = size }
            : new(at, all with { Where = test with { Form = new SampleForm(IsRepeatable: sample.Seed is not null) } });
        return new QueryTable(at, query, IsLateral: true) { Alias = source.Alias ?? new TableAlias(at, source.Name.Name, []) };
    }
}
