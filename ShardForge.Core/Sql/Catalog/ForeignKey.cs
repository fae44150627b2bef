using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Catalog;

/// <summary>When a constraint is looked at.</summary>
internal enum ConstraintTiming
{
    /// <summary>Behind each statement, always.</summary>
    Immediate,

    /// <summary>Behind each statement, unless the transaction asks for the commit.</summary>
    Deferrable,

    /// <summary>At the commit, unless the transaction asks for each statement.</summary>
    Deferred,
}

/// <summary>FOREIGN KEY: columns whose values must be those of a row in another table.</summary>
internal sealed record ForeignKey
{
    public required int Id { get; init; }

    public required string Name { get; init; }

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }

    /// <summary>Ids of columns, each with its counterpart in <see cref="ReferencedColumns"/>.</summary>
    public required IReadOnlyList<int> Columns { get; init; }

    public required long ReferencedTable { get; init; }

    /// <summary>All columns of one unique index there, in any order.</summary>
    public required IReadOnlyList<int> ReferencedColumns { get; init; }

    /// <summary>All columns are NULL, or none.</summary>
    public bool IsMatchFull { get; init; }

    public ReferentialAction OnUpdate { get; init; }

    public ReferentialAction OnDelete { get; init; }

    /// <summary>Which columns SET NULL and SET DEFAULT change; empty: all.</summary>
    public IReadOnlyList<int> OnDeleteColumns { get; init; } = [];

    public ConstraintTiming Timing { get; init; }

    /// <summary>False: rows that are older than the constraint were not looked at.</summary>
    public bool IsValidated { get; init; } = true;

    /// <summary>The index whose entries are referred to.</summary>
    public TableIndex FindTarget(Table referenced) => TryFindTarget(referenced)!;

    /// <summary>The same in a definition that may be older than the foreign key.</summary>
    public TableIndex? TryFindTarget(Table referenced)
    {
        HashSet<int> columns = [.. ReferencedColumns];
        return referenced.Indexes.FirstOrDefault(
            index => index.IsKey && index.Columns.Count == columns.Count && index.Columns.All(column => columns.Contains(column.ColumnId)));
    }
}

/// <summary>A foreign key with the table that has it.</summary>
internal sealed record Reference(Table Table, ForeignKey Key);
