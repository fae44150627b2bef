using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Catalog;

/// <summary>When a constraint is checked.</summary>
internal enum ConstraintTiming
{
    /// <summary>NOT DEFERRABLE: always checked at the end of each statement.</summary>
    Immediate,

    /// <summary>DEFERRABLE INITIALLY IMMEDIATE: checked at the end of each statement, unless SET CONSTRAINTS defers it.</summary>
    Deferrable,

    /// <summary>DEFERRABLE INITIALLY DEFERRED: checked at the commit, unless SET CONSTRAINTS makes it immediate.</summary>
    Deferred,
}

/// <summary>The definition of a FOREIGN KEY constraint.</summary>
internal sealed record ForeignKey
{
    public required int Id { get; init; }

    public required string Name { get; init; }

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }

    /// <summary>The ids of the referencing columns, in the same order as <see cref="ReferencedColumns"/>.</summary>
    public required IReadOnlyList<int> Columns { get; init; }

    public required long ReferencedTable { get; init; }

    /// <summary>The ids of the referenced columns, which are the columns of a unique index in any order.</summary>
    public required IReadOnlyList<int> ReferencedColumns { get; init; }

    /// <summary>Whether the constraint is MATCH FULL, so that either all columns are NULL or none is.</summary>
    public bool IsMatchFull { get; init; }

    public ReferentialAction OnUpdate { get; init; }

    public ReferentialAction OnDelete { get; init; }

    /// <summary>The columns that ON DELETE SET NULL or SET DEFAULT changes. An empty list means all referencing columns.</summary>
    public IReadOnlyList<int> OnDeleteColumns { get; init; } = [];

    public ConstraintTiming Timing { get; init; }

    /// <summary>False for a NOT VALID constraint, which existing rows were not checked against.</summary>
    public bool IsValidated { get; init; } = true;

    /// <summary>The <see cref="Oid"/> of the partitioned table's foreign key of which this is a partition's copy, or 0.</summary>
    public long Parent { get; init; }

    /// <summary>Returns the referencing columns whose hash is the slot of the referenced row, or null if the key lacks one.</summary>
    public int[]? MapPlacingColumns(Table referenced)
    {
        Dictionary<int, int> own = ReferencedColumns.Zip(Columns).ToDictionary();
        int[] placing = referenced.PrimaryKey.GetPlacingColumns();
        return Array.TrueForAll(placing, own.ContainsKey) ? Array.ConvertAll(placing, id => own[id]) : null;
    }

    /// <summary>Returns the unique index that the foreign key references.</summary>
    public TableIndex FindTarget(Table referenced) => TryFindTarget(referenced)!;

    /// <summary>
    /// Returns the referenced unique index, or null if this version of the table, which may predate the foreign key, does not have it.
    /// </summary>
    public TableIndex? TryFindTarget(Table referenced)
    {
        HashSet<int> columns = [.. ReferencedColumns];
        return referenced.Indexes.FirstOrDefault(
            index => index.IsKey && index.Columns.Count == columns.Count && index.Columns.All(column => columns.Contains(column.ColumnId)));
    }
}

/// <summary>A foreign key together with its referencing table.</summary>
internal sealed record Reference(Table Table, ForeignKey Key);
