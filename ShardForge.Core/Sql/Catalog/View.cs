using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// The definition of a view or materialized view. Its text has schema-qualified names, so it means the same in every session.
/// </summary>
internal sealed record View
{
    public required long Id { get; init; }

    public required string Schema { get; init; }

    public required string Name { get; init; }

    public required string Text { get; init; }

    public required IReadOnlyList<ViewColumn> Columns { get; init; }

    /// <summary>The ids of the tables and views that the query reads.</summary>
    public required IReadOnlyList<long> Sources { get; init; }

    /// <summary>
    /// The columns that the sources had when the view was created. This keeps the text's meaning when a source gains or renames columns.
    /// </summary>
    public required IReadOnlyList<ViewSource> Reads { get; init; }

    /// <summary>The options of the WITH clause, each as <c>name=value</c>.</summary>
    public IReadOnlyList<string> Options { get; init; } = [];

    /// <summary>Whether this is a materialized view, whose rows are stored in a table with the same id and name.</summary>
    public bool IsMaterialized { get; init; }

    public bool IsPopulated { get; init; } = true;

    /// <summary>The storage id that the last REFRESH without CONCURRENTLY gave to the view, or 0. Older snapshots see its rows.</summary>
    public long RewrittenAs { get; init; }

    /// <summary>Counts the view's definitions, and so tells a new query from a renamed object in its text. It is 0 if unknown.</summary>
    public long Revision { get; init; }

    /// <summary>Whether this only stands for the condition of a policy or trigger, while that is bound.</summary>
    public bool IsCondition { get; init; }

    /// <summary>For such a condition, the view that names its table. The privileges of that view's owner apply.</summary>
    public View? Around { get; init; }

    public Query Query => StoredSpelling.Read(this);

    /// <summary>The view's CHECK OPTION: <c>local</c>, <c>cascaded</c>, or null for none.</summary>
    public string? CheckOption =>
        Options.FirstOrDefault(static option => option.StartsWith("check_option=", StringComparison.Ordinal))?.Split('=')[1];

    public bool Has(string option) => Options.Contains($"{option}=true");

    /// <summary>Converts the view to a row of <c>SystemTables.Views</c>.</summary>
    public SqlValue[] ToRow() =>
    [
        Number(Id), Cell.Text(Schema), Cell.Text(Name), Cell.Text(Text),
        Pack(Columns, static column => [Cell.Text(column.Name), Number(column.TypeOid), Number(column.Modifier)]),
        Cell.Array(SqlTypes.Int8, Sources.Select(Number)),
        Pack(Reads, static read => [Number(read.Relation), Number(read.Column), Cell.Text(read.Name), Flag(read.IsUsed)]),
        Cell.Array(SqlTypes.Text, Options.Select(Cell.Text)), Flag(IsMaterialized), Flag(IsPopulated),
        Collation.StoreAll(Columns.Select(static column => column.Collation)), RewrittenAs == 0 ? SqlValue.Null : Number(RewrittenAs),
        Columns.Any(static column => column.Default is not null)
            ? Cell.Array(SqlTypes.Text, Columns.Select(static column => Cell.Text(column.Default))) : SqlValue.Null,
        Revision == 0 ? SqlValue.Null : Number(Revision),
    ];

    public static View FromRow(SqlValue[] row) => new()
    {
        Id = row[0].Integer,
        Schema = row[1].Text,
        Name = row[2].Text,
        Text = row[3].Text,
        Columns = [.. Unpack(row[4], static column => new ViewColumn(column[0].Text, (uint)column[1].Integer, (int)column[2].Integer))
            .Select((column, i) => column with
            {
                Collation = Collation.LoadAt(row[10], i),
                Default = row[12].IsNull ? null : row[12].Array.Elements[i].Reference as string,
            })],
        Sources = [.. row[5].Array.Elements.Select(static source => source.Integer)],
        Reads = Unpack(row[6], static read => new ViewSource(read[0].Integer, (int)read[1].Integer, read[2].Text, read[3].Boolean)),
        Options = [.. row[7].Array.Elements.Select(static option => option.Text)],
        IsMaterialized = row[8].Boolean,
        IsPopulated = row[9].Boolean,
        RewrittenAs = row[11].IsNull ? 0 : row[11].Integer,
        Revision = row[13].IsNull ? 0 : row[13].Integer,
    };
}

internal sealed record ViewColumn(string Name, uint TypeOid, int Modifier, Collation? Collation = null, string? Default = null);

/// <summary>A column of a source relation, with the name that the view's text uses for it.</summary>
internal sealed record ViewSource(long Relation, int Column, string Name, bool IsUsed);
