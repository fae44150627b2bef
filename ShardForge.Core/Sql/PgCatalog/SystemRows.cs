using System.Collections;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.PgCatalog;

/// <summary>The row source of a system relation: a list of objects, and a function for each column that computes its cell.</summary>
/// <remarks>Cells are computed individually, so a query pays only for the columns that it uses.</remarks>
internal abstract class SystemRows
{
    private static readonly ILookup<string, SystemRows> s_byRelation = Collect(
        [
            ExtendedStatisticsRelations.All, PartitionRelations.All,
            ObjectRelations.All, TypeRelations.All, ServerRelations.All, DefinitionViews.All, InformationTables.All,
            InformationConstraints.All, InformationOthers.All, UsageRelations.All, CommentRelations.All, UserTypeRelations.All,
            RoutineRelations.All, PrivilegeRelations.All, SessionRelations.All, DependencyRelations.All, DependencyRelations.OfDefaults,
                PartDependencies.All,
            RuleRelations.All, RewriteRelations.All, EventTriggerRelations.All, PublicationRelations.All, SlotRelations.All,
            RowRuleRelations.All, StatisticsRelations.All, ActivityRelations.All,
            ExtensionRelations.All, CollationRelations.All,
            OperatorClassRelations.All,
            TextSearchRelations.All,
            AggregateRelations.All, UserOperatorRelations.All, BuiltInOperator.Rows,
        ]);

    private Func<object, EvaluationContext, SqlValue>[] _cells = [];

    /// <summary>Whether the rows depend only on the catalog, and so are cached for each catalog version.</summary>
    public bool IsCached { get; init; }

    /// <summary>
    /// An optional step that loads into the <see cref="ServerView"/> the data that <see cref="Read"/> needs besides the catalog.
    /// </summary>
    public Func<ServerView, StatementRun, ValueTask>? Load { get; init; }

    /// <summary>Whether this part of a relation has the same rows in every catalog, with their OID in the first column.</summary>
    public bool IsBuiltIn { get; init; }

    /// <summary>The rows of the relation's built-in part by their OID, or null if it has no such part.</summary>
    public Dictionary<uint, object>? BuiltIn { get; private init; }

    /// <summary>The columns whose cells may depend on the session.</summary>
    protected HashSet<string> SessionColumns { get; } = new(StringComparer.Ordinal);

    private SystemRows[] Parts { get; init; } = [];

    /// <summary>Reads the rows that are not in <see cref="BuiltIn"/>.</summary>
    public IEnumerable<object> ReadDefined(ServerView server) => ReadAll(Parts.Where(static part => !part.IsBuiltIn), server);

    private static IEnumerable<PartRow> ReadAll(IEnumerable<SystemRows> parts, ServerView server) =>
        parts.SelectMany(part => part.Read(server), static (part, row) => new PartRow(part, row));

    public bool DependsOnSession(string column) =>
        SessionColumns.Contains(column) || Array.Exists(Parts, part => part.DependsOnSession(column));

    public abstract IEnumerable<object> Read(ServerView server);

    public SqlValue Get(object row, int column, EvaluationContext context) => _cells[column](row, context);

    protected abstract IReadOnlyDictionary<string, Func<object, EvaluationContext, SqlValue>> Cells { get; }

    /// <summary>Returns a relation's row source. A relation without a registered source is empty.</summary>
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
            : new SystemRows<PartRow>(server => ReadAll(parts, server))
            {
                Parts = parts,
                BuiltIn = Array.Find(parts, static part => part.IsBuiltIn) is not { } same ? null : ReadAll([same], server: null!)
                    .ToDictionary(each => (uint)same.Get(each.Row, 0, EvaluationContext.Default).Integer, static each => (object)each),
                IsCached = parts.All(static part => part.IsCached),
                _cells = [.. Enumerable.Range(0, relation.Columns.Count).Select(PartRow.CellAt)],
            };
    }

    /// <summary>A row of a relation with several sources, such as <c>pg_proc</c> with built-in and user-defined functions.</summary>
    internal sealed record PartRow(SystemRows Part, object Row)
    {
        public static Func<object, EvaluationContext, SqlValue> CellAt(int column) => (row, context) =>
            ((PartRow)row).Part.Get(((PartRow)row).Row, column, context);
    }

    /// <summary>Creates the cell of a column that has no meaning here: NULL, or a zero or empty value if the column is NOT NULL.</summary>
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

/// <summary>
/// A row source over the objects that <paramref name="read"/> returns. An object initializer defines each column that is not constant.
/// </summary>
internal sealed class SystemRows<T>(Func<ServerView, IEnumerable<T>> read) : SystemRows, IEnumerable where T : class
{
    private readonly Dictionary<string, Func<object, EvaluationContext, SqlValue>> _columns = new(StringComparer.Ordinal);

    protected override IReadOnlyDictionary<string, Func<object, EvaluationContext, SqlValue>> Cells => _columns;

    public Func<T, SqlValue> this[string column]
    {
        set => _columns.Add(column, (row, _) => value((T)row));
    }

    /// <summary>Defines a column whose value depends on the session, such as a name that may need its schema.</summary>
    public SystemRows<T> With(string column, Func<T, EvaluationContext, SqlValue> cell)
    {
        _columns.Add(column, (row, context) => cell((T)row, context));
        SessionColumns.Add(column);
        return this;
    }

    /// <summary>Defines columns that hold the name of the database.</summary>
    public SystemRows<T> InDatabase(params IReadOnlyList<string> columns)
    {
        foreach (string column in columns)
            With(column, static (_, context) => Cell.Text(context.DatabaseName));
        return this;
    }

    public override IEnumerable<object> Read(ServerView server) => read(server);

    IEnumerator IEnumerable.GetEnumerator() => _columns.Keys.GetEnumerator();
}
