using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>A table's definition in one catalog version. Immutable: DDL creates a new instance.</summary>
/// <remarks>Ids are never reused, so an id in an old row or a late write can never be mistaken for another object (R43).</remarks>
internal sealed record Table
{
    public required long Id { get; init; }

    /// <summary>
    /// The number by which clients know the table, which stays the same even if <see cref="Id"/> changes. It is 0 until assigned, and never
    /// reused.
    /// </summary>
    public long Oid { get; init; }

    /// <summary>The id that prefixes the keys of the table's rows. It equals the table's id until TRUNCATE assigns a new one.</summary>
    public long StorageId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Schema { get; init; }

    public required string Name { get; init; }

    /// <summary>The columns in the order of <c>select *</c>, followed by the hidden columns.</summary>
    public required IReadOnlyList<Column> Columns { get; init; }

    /// <summary>The numbers (<c>attnum</c>) of the dropped columns, in ascending order. The other columns skip them.</summary>
    public IReadOnlyList<int> DroppedNumbers { get; init; } = [];

    /// <summary>The indexes. The first is the primary key, whose entries are the rows themselves.</summary>
    public required IReadOnlyList<TableIndex> Indexes { get; init; }

    public IReadOnlyList<TableCheckConstraint> Checks { get; init; } = [];

    /// <summary>The table's outgoing foreign keys. For the incoming ones, see <see cref="CatalogImage.ReferencesTo"/>.</summary>
    public IReadOnlyList<ForeignKey> ForeignKeys { get; init; } = [];

    /// <summary>The id for the next column, index or constraint.</summary>
    public int NextPartId { get; init; }

    /// <summary>
    /// Regenerated whenever an index or constraint is added that running writers do not know; see <c>TableEpoch</c>. Null if that
    /// has never happened.
    /// </summary>
    public Guid? Epoch { get; init; }

    /// <summary>The slots into which the hashes of all its keys are scaled. It changes only with the storage (R120).</summary>
    public SlotRange Home { get; init; } = SlotRange.All;

    /// <summary>The option <c>colocation</c>, or null if the table follows its database. PostgreSQL's tools are not shown it.</summary>
    public bool? Colocation { get; init; }

    /// <summary>Whether the table follows its database's <c>colocation by_parent</c>. A change of this starts a new epoch.</summary>
    public bool IsByParent { get; init; }

    /// <summary>The index that is placed by the foreign key to the table's parent, or null if the table has none (R290).</summary>
    public TableIndex? FindParentIndex() =>
        IsByParent ? Indexes.FirstOrDefault(static index => index.Marks.HasFlag(IndexMarks.BesideParent)) : null;

    /// <summary>How often a new home or VACUUM FULL has moved the rows, by which an older snapshot tells that from a rewrite.</summary>
    public int MoveCount { get; init; }

    /// <summary>The storage parameters of the WITH clause, each as <c>name=value</c>.</summary>
    public IReadOnlyList<string> Options { get; init; } = [];

    /// <summary>Where the types and functions of index expressions are looked up. Set by the catalog that holds the table.</summary>
    public CatalogImage? Catalog { get; set; }

    /// <summary>Whether the table was declared UNLOGGED. Its rows are logged and replicated all the same.</summary>
    public bool IsUnlogged { get; init; }

    public ReplicaIdentityKind ReplicaIdentity { get; init; } = ReplicaIdentityKind.Default;

    public IReadOnlyList<ExtendedStatistics> Statistics { get; init; } = [];

    /// <summary>A partitioned table has a definition and storage like any other, but its rows are stored in its partitions.</summary>
    public PartitionStrategy Strategy { get; init; }

    /// <summary>The id of the table of which this is a partition, or 0.</summary>
    public long Parent { get; init; }

    /// <summary>
    /// The bound of a partition: the values of a list, the lower and then the upper bound of a range, or a modulus and a remainder. It is
    /// empty for a default partition.
    /// </summary>
    public IReadOnlyList<BoundDatum> Bound { get; init; } = [];

    public bool IsPartitioned => Strategy != PartitionStrategy.None;

    /// <summary>The ids of the tables that INHERITS has named, in that order.</summary>
    public IReadOnlyList<long> Inherits { get; private init; } = [];

    /// <summary>The same ids by their <c>inhseqno</c>, with 0 where NO INHERIT has removed a parent before the last one.</summary>
    public IReadOnlyList<long> NumberedParents
    {
        get;
        init => (field, Inherits) =
            ([.. value.Reverse().SkipWhile(static id => id == 0).Reverse()], [.. value.Where(static id => id != 0)]);
    } = [];

    /// <summary>Whether another table has ever inherited from this one. No other table is searched for children.</summary>
    public bool HasHadHeirs { get; init; }

    /// <summary>See <see cref="Inheritance.UnionOf"/>.</summary>
    public bool IsUnion { get; init; }

    /// <summary>
    /// The columns and expressions after PARTITION BY. They are stored as a hidden index, which never has entries, so that they are bound
    /// and follow renames as the keys of indexes do.
    /// </summary>
    public TableIndex GetPartitionKey() => Indexes.First(static index => index.IsPartitionKey);

    public TableIndex PrimaryKey => Indexes[0];

    /// <summary>Where the Rows stage keeps the table's key and row layout, which it reads as <c>Storage</c>.</summary>
    public object? CachedStorage { get; set; }

    public bool IsSystemTable => Id < Oids.FirstUserId;

    public static (Column Column, TableIndex Index) CreateHiddenKey(int columnId) =>
        (new Column { Id = columnId, Name = "(row)", Type = SqlTypes.Uuid, IsNotNull = true, IsHidden = true },
        new TableIndex
        {
            Id = TableIndex.PrimaryId,
            Name = "(row)",
            IsUnique = true,
            Columns = [new IndexColumn(columnId, IsDescending: false, IsNullsFirst: false)],
        });

    /// <summary>Returns the ordinal of the visible column with a name, or -1 if there is none.</summary>
    public int FindColumn(string name)
    {
        for (int i = 0; i < Columns.Count; i++)
        {
            if (Columns[i].Name == name && !Columns[i].IsHidden)
                return i;
        }

        return -1;
    }

    /// <summary>Returns the number by which clients know a visible column.</summary>
    public int NumberOfColumn(int ordinal) => ColumnEntry.NumberAt(ordinal, DroppedNumbers);

    public int IndexOfColumn(int id)
    {
        for (int i = 0; i < Columns.Count; i++)
        {
            if (Columns[i].Id == id)
                return i;
        }

        throw new ArgumentOutOfRangeException(nameof(id), id, $"Table {Name} has no such column.");
    }
}

internal enum IdentityKind
{
    None,

    /// <summary>GENERATED BY DEFAULT: a statement may supply its own value.</summary>
    ByDefault,

    /// <summary>GENERATED ALWAYS: a statement may supply a value only with OVERRIDING SYSTEM VALUE.</summary>
    Always,
}

internal sealed record Column
{
    public required int Id { get; init; }

    public required string Name { get; init; }

    /// <summary>
    /// The type of the column's values. If a domain is assigned, this returns its base type and <see cref="DeclaredType"/> returns the
    /// domain.
    /// </summary>
    public required SqlType Type { get; init => (field, DeclaredType) = (value.AsColumn.Base, value.AsColumn); }

    public SqlType DeclaredType { get; private init; } = SqlTypes.Unknown;

    /// <summary>See <see cref="TypeModifier"/>.</summary>
    public int Modifier { get => DeclaredType.ModifierOr(field); init; } = TypeModifier.None;

    /// <summary>The declared pairs of brackets, such as 2 for <c>int[][]</c>. Only tools read it, as <c>attndims</c>.</summary>
    public int Dimensions { get; init; }

    public bool IsNotNull { get; init; }

    /// <summary>The text of the DEFAULT expression, or null if there is none.</summary>
    public string? Default { get; init; }

    /// <summary>The text of the GENERATED ALWAYS AS expression, or null for an ordinary column.</summary>
    public string? Generated { get; init; }

    /// <summary>Whether the generated column is computed when it is read. Its stored value is NULL.</summary>
    public bool IsVirtual { get; init; }

    public IdentityKind Identity { get; init; }

    /// <summary>The id of the sequence of an identity or serial column, or null.</summary>
    public long? SequenceId { get; init; }

    /// <summary>The column's value, as text, in rows written before the column was added (<c>attmissingval</c>). Null means NULL.</summary>
    public string? Missing { get; init; }

    /// <summary>Whether this is the generated key column of a table that has no declared primary key.</summary>
    public bool IsHidden { get; init; }

    public ColumnSettings Settings { get; init; } = ColumnSettings.None;

    /// <summary>Whether a child has the column only because its parent has, so that both lose it together.</summary>
    public bool IsInherited { get; init; }

    /// <summary><see cref="Missing"/> as a value.</summary>
    public SqlValue MissingValue => Missing is null ? SqlValue.Null : Type.Format.Parse(Missing, EvaluationContext.Default);
}

/// <summary>A CHECK constraint. <paramref name="Condition"/> is the text of its expression.</summary>
internal sealed record TableCheckConstraint(int Id, string Name, string Condition)
{
    /// <summary>False for a NOT VALID constraint, which existing rows were not checked against.</summary>
    public bool IsValidated { get; init; } = true;

    /// <summary>See <see cref="Column.IsInherited"/>.</summary>
    public bool IsInherited { get; init; }

    /// <summary>Whether the table's children do not get the check.</summary>
    public bool IsNoInherit { get; init; }

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }
}

/// <summary>
/// The definition of a sequence. Its position is stored in a separate row, so drawing values does not change the catalog version.
/// </summary>
internal sealed record Sequence
{
    public required long Id { get; init; }

    /// <summary>
    /// The id of the row that stores the position. A restart assigns a new id, which invalidates the values that nodes have already
    /// reserved.
    /// </summary>
    public long StateId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Schema { get; init; }

    public required string Name { get; init; }

    /// <summary>The database in whose catalog the sequence was found. A copy of a template has sequences with the same ids.</summary>
    public DatabaseId Database { get; init; }

    /// <summary>Whether the sequence was declared UNLOGGED, or got that from its table. It is logged all the same.</summary>
    public bool IsUnlogged { get; init; }

    public long Start { get; init; } = 1;

    public long Increment { get; init; } = 1;

    public long Min { get; init; } = 1;

    public long Max { get; init; } = long.MaxValue;

    public bool IsCycle { get; init; }

    /// <summary>The id of the table that owns the sequence (OWNED BY), or 0 if there is none.</summary>
    public long OwnerTable { get; init; }

    /// <summary>The id of the owning column in <see cref="OwnerTable"/>.</summary>
    public int OwnerColumn { get; init; }

    public SqlType Type { get; init; } = SqlTypes.Int8;

    /// <summary>The minimum number of values that a node reserves at once (CACHE).</summary>
    public long Cache { get; init; } = 1;
}
