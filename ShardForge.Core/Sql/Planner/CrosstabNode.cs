using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Runs <c>crosstab</c> of the extension tablefunc, which turns the rows of a query into columns.</summary>
/// <remarks><code>
/// name  category  value          name  x     y        Consecutive rows with one name make one row. With a query for the
/// a     x         1         ─►   a     1     2        categories, each value goes to the column of its category.
/// a     y         2              b     null  3        Without one, the values fill the columns from the left.
/// b     y         3
/// </code></remarks>
internal sealed class CrosstabNode(BoundExpression[] arguments, SqlType shape, int slot) : PlanNode
{
    private const string Name = "crosstab";

    private readonly IReadOnlyList<TypeField> _fields = shape.Fields!;

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public override string Describe() => Name;

    /// <summary>Adds the step to a scope, and returns its result, which is an array of all rows.</summary>
    public static SlotValue Bind(PlanContext plan, BoundExpression[] arguments, SqlType shape, Scope scope)
    {
        if (shape.Fields!.Any(static field => field.Type.Contains(static part => part.IsDomain)))
            throw SqlException.NotSupported("A domain in the result of crosstab");
        (int slot, int result) = (plan.Layout.Allocate(), plan.Layout.Allocate());
        QueryPlan query = new(new CrosstabNode(arguments, shape, slot),
            [new OutputColumn(Name, new SlotValue(shape.Array, TypeModifier.None, slot))], IsCorrelated: true);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = arguments });
        return new SlotValue(shape.Array, TypeModifier.None, result);
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed), values = RowComparer.KeyOf(arguments, seed, run);
        row[slot] = Array.Exists(values, static value => value.IsNull) ? SqlValue.Null
            : await PivotAsync(values, run).ConfigureAwait(false);
        yield return [row];
    }

    private async Task<SqlValue> PivotAsync(SqlValue[] queries, StatementRun run)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        Dictionary<string, int>? categories = queries is [_, { Reference: string listing }]
            ? await ReadCategoriesAsync(listing, run).ConfigureAwait(false) : null;
        SqlType[] result = [.. _fields.Select(static field => field.Type)];
        List<SqlValue> rows = [];
        (string? name, int filled) = (null, 0);
        await QueryText.ReadAsync(Name, queries[0].Text, run, (types, batch) =>
        {
            Check(types, categories);
            foreach (SqlValue[] source in batch)
            {
                string?[] texts = [.. source.Select((value, i) => value.IsNull ? null : types[i].Format.Format(value, run.Context))];
                if (rows.Count == 0 || texts[0] != name)
                {
                    SizeLimits.CheckArray(rows.Count + 1);
                    rows.Add(SqlValue.From(new SqlRecord(result, new SqlValue[result.Length])));
                    memory.Add(rows[^1].HeapBytes);
                    for (name = texts[0], filled = 0; filled < texts.Length - 2; filled++)
                        Put(filled, texts[filled]);
                }

                if (categories is null && filled < result.Length)
                    Put(filled++, texts[^1]);
                else if (texts[^2] is { } category && categories?.TryGetValue(category, out int place) == true)
                    Put(filled + place, texts[^1]);
            }
        }).ConfigureAwait(false);
        return Cell.Array(shape, rows);

        void Put(int column, string? text)
        {
            (SqlType type, int modifier) = (result[column], _fields[column].Modifier);
            SqlValue value = text is null ? SqlValue.Null
                : TypeModifier.Apply(type, type.Format.Parse(text, modifier, run.Context), modifier, isExplicit: false);
            memory.Add(value.HeapBytes);
            rows[^1].Record.Values[column] = value;
        }
    }

    private void Check(SqlType[] source, Dictionary<string, int>? categories)
    {
        if (categories is { Count: 0 })
            throw new SqlException(SqlState.SyntaxError, "provided \"categories\" SQL must return 1 column of at least one row");
        if (categories is null ? source.Length != 3 : source.Length < 3)
            throw new SqlException(SqlState.InvalidParameterValue, "invalid source data SQL statement");
        if (categories is not null ? _fields.Count != source.Length - 2 + categories.Count
            : _fields.Count < 2 || _fields[0].Type != source[0] || _fields.Skip(1).Any(field => field.Type != source[2]))
        {
            throw new SqlException(SqlState.SyntaxError, "invalid return type")
            {
                Detail = "The column definition list does not fit the columns of the query.",
            };
        }
    }

    private static async Task<Dictionary<string, int>> ReadCategoriesAsync(string query, StatementRun run)
    {
        Dictionary<string, int> places = new(StringComparer.Ordinal);
        await QueryText.ReadAsync(Name, query, run, (types, batch) =>
        {
            foreach (SqlValue[] row in batch)
            {
                if (row is not [var category])
                    throw new SqlException(SqlState.SyntaxError, "provided \"categories\" SQL must return 1 column of at least one row");
                if (category.IsNull)
                    throw new SqlException(SqlState.SyntaxError, "provided \"categories\" SQL must not return NULL values");
                if (!places.TryAdd(types[0].Format.Format(category, run.Context), places.Count))
                    throw new SqlException(SqlState.DuplicateObject, "duplicate category name");
                SizeLimits.CheckColumns(places.Count);
            }
        }).ConfigureAwait(false);
        return places;
    }
}
