using System.Collections;
using ShardForge.Sql.SystemCatalog.Relations;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.SystemCatalog;

/// <summary>The rows of a system relation, as objects of which each column is a cell.</summary>
/// <remarks>Cells are read one by one, so a query pays for the columns that it uses.</remarks>
internal abstract class SystemRows
{
    private static readonly ILookup<string, SystemRows> s_byRelation = Collect(
        [
            ObjectRelations.All, TypeRelations.All, ServerRelations.All, DefinitionViews.All, InformationTables.All,
            InformationConstraints.All, InformationOthers.All, CommentRelations.All, UserTypeRelations.All,
            RoutineRelations.All, RightsRelations.All, SessionRelations.All, DependencyRelations.All, DependencyRelations.OfDefaults,
            RuleRelations.All, StatisticsRelations.All,
        ]);

    private Func<object, EvaluationContext, SqlValue>[] _cells = [];

    /// <summary>The rows follow from the definitions alone, so they are made once for each version of the catalog.</summary>
    public bool IsKept { get; init; }

    /// <summary>Fetches into the <see cref="ServerView"/> what <see cref="Read"/> needs beyond the definitions; null: nothing.</summary>
    public Func<ServerView, Execution.StatementRun, ValueTask>? Load { get; init; }

    public abstract IEnumerable<object> Read(ServerView server);

    public SqlValue Get(object row, int column, EvaluationContext context) => _cells[column](row, context);

    protected abstract IReadOnlyDictionary<string, Func<object, EvaluationContext, SqlValue>> Cells { get; }

    /// <summary>Relations that nobody fills are empty.</summary>
    public static SystemRows For(SystemRelation relation)
    {
        SystemRows[] parts =
            [.. s_byRelation[relation.Schema == SystemRelation.PgCatalog ? relation.Name : $"{relation.Schema}.{relation.Name}"]];
        foreach (SystemRows part in parts)
        {
            foreach (string column in part.Cells.Keys)
                relation.IndexOf(column);
            part._cells = [.. relation.Columns.Select(column => part.Cells.GetValueOrDefault(column.Name) ?? CreateConstant(column))];
        }

        return parts is [var only] ? only
            : new SystemRows<PartRow>(server => parts.SelectMany(part => part.Read(server), static (part, row) => new PartRow(part, row)))
            {
                IsKept = parts.All(static part => part.IsKept),
                _cells = [.. Enumerable.Range(0, relation.Columns.Count).Select(PartRow.CellAt)],
            };
    }

    /// <summary>A row of a relation that several groups fill, as built-in and user-defined functions fill <c>pg_proc</c>.</summary>
    internal sealed record PartRow(SystemRows Part, object Row)
    {
        public static Func<object, EvaluationContext, SqlValue> CellAt(int column) => (row, context) =>
            ((PartRow)row).Part.Get(((PartRow)row).Row, column, context);
    }

    /// <summary>Of a column that says nothing here: NULL, or what stands for nothing where NULL may not be.</summary>
    private static Func<object, EvaluationContext, SqlValue> CreateConstant(SystemColumn column)
    {
        SqlValue value = !column.IsNotNull ? SqlValue.Null
            : column.Type.Element is { } element ? SqlValue.From(VectorFormat.Create(element))
            : column.Type.IsString || column.Type.Category == TypeCategory.Internal ? SqlValue.From("")
            : column.Type == SqlTypes.Float4 || column.Type == SqlTypes.Float8 ? SqlValue.From(0.0)
            : SqlValue.From(0L);
        return (_, _) => value;
    }

    private static ILookup<string, SystemRows> Collect(IEnumerable<IReadOnlyDictionary<string, SystemRows>> groups) =>
        groups.SelectMany(static group => group).ToLookup(static each => each.Key, static each => each.Value);
}

/// <summary><paramref name="read"/>: gives the objects; an entry for each column that is more than a constant follows in braces.</summary>
internal sealed class SystemRows<T>(Func<ServerView, IEnumerable<T>> read) : SystemRows, IEnumerable where T : class
{
    private readonly Dictionary<string, Func<object, EvaluationContext, SqlValue>> _columns = new(StringComparer.Ordinal);

    protected override IReadOnlyDictionary<string, Func<object, EvaluationContext, SqlValue>> Cells => _columns;

    public Func<T, SqlValue> this[string column]
    {
        set => _columns.Add(column, (row, _) => value((T)row));
    }

    /// <summary>For a cell that depends on who asks, as a name that is written with its schema or without.</summary>
    public SystemRows<T> With(string column, Func<T, EvaluationContext, SqlValue> cell)
    {
        _columns.Add(column, (row, context) => cell((T)row, context));
        return this;
    }

    /// <summary>These columns hold the name of the database.</summary>
    public SystemRows<T> InDatabase(params IReadOnlyList<string> columns)
    {
        foreach (string column in columns)
            _columns.Add(column, static (_, context) => Cell.Text(context.DatabaseName));
        return this;
    }

    public override IEnumerable<object> Read(ServerView server) => read(server);

    IEnumerator IEnumerable.GetEnumerator() => _columns.Keys.GetEnumerator();
}
