namespace ShardForge.Sql.Catalog;

/// <summary>An index, or the primary key. Its keys: <see cref="IndexLayout"/>.</summary>
internal sealed record TableIndex
{
    /// <summary>Of every primary key.</summary>
    public const int PrimaryId = 1;

    public required int Id { get; init; }

    /// <summary>The second number of its keys: its id, or another one if it was built in bulk or rebuilt.</summary>
    public long StorageId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Name { get; init; }

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }

    public required IReadOnlyList<IndexColumn> Columns { get; init; }

    /// <summary>Ids of the columns behind INCLUDE.</summary>
    public IReadOnlyList<int> Included { get; init; } = [];

    /// <summary>WHERE of a partial index, as <see cref="ExpressionText"/> writes it; null: every row has an entry.</summary>
    public string? Condition { get; init; }

    /// <summary>Positions in <see cref="Columns"/> whose hash is the slot of an entry. Empty: all columns of a unique index; the entries of
    /// another index are in the slot of their row.</summary>
    public IReadOnlyList<int> PlacedBy { get; init; } = [];

    /// <summary>No two entries have the same values at any moment. Not set for a deferrable constraint.</summary>
    public bool IsUnique { get; init; }

    /// <summary>Other than immediate: the index is stored as a plain one, and its uniqueness is checked afterwards.</summary>
    public ConstraintTiming Timing { get; init; }

    public bool IsNullsNotDistinct { get; init; }

    /// <summary>USING hash: placed by its column, and used for equality only.</summary>
    public bool IsHash { get; init; }

    /// <summary>Made by PRIMARY KEY or UNIQUE, so it goes with the constraint only.</summary>
    public bool IsConstraint { get; init; }

    /// <summary>See <see cref="Table.Options"/>.</summary>
    public IReadOnlyList<string> Options { get; init; } = [];

    /// <summary>The Unicode and time zone data that computed its entries (<see cref="IndexDataVersion"/>). Null if it needs none, or if
    /// a node that takes them from its host may have written entries.</summary>
    public string? DataVersion { get; init; }

    public bool IsPrimary => Id == PrimaryId;

    public bool IsDeferrable => Timing != ConstraintTiming.Immediate;

    /// <summary>Nobody asked for it: it finds the rows that refer to another one, or is the key of a table that was given none.</summary>
    public bool IsHidden => Name.StartsWith('(');

    /// <summary>Unique over plain columns and all rows: a foreign key can refer to it.</summary>
    public bool IsKey => IsUnique && !Expressions.Any();

    /// <summary>Those of its columns, and its condition.</summary>
    public IEnumerable<string> Expressions => Columns.Select(static column => column.Expression).Append(Condition).OfType<string>();

    public bool DependsOn(Column column) => Columns.Any(each => each.ColumnId == column.Id) || Included.Contains(column.Id)
        || Expressions.Any(expression => ExpressionColumns.Mentions(expression, column.Name));

    public TableIndex WithExpressions(Func<string, string> change) => this with
    {
        Columns = [.. Columns.Select(column => column.Expression is { } text ? column with { Expression = change(text) } : column)],
        Condition = Condition is null ? null : change(Condition),
    };
}

/// <summary><paramref name="ColumnId"/>: 0 for an expression. <paramref name="IsNullsFirst"/>: in the order of the index.</summary>
internal readonly record struct IndexColumn(int ColumnId, bool IsDescending, bool IsNullsFirst)
{
    /// <summary>As <see cref="ExpressionText"/> writes it; null: a column.</summary>
    public string? Expression { get; init; }

    /// <summary>One of the pattern classes, which order as the default ones do under collation C; null: the default.</summary>
    public string? OperatorClass { get; init; }
}
