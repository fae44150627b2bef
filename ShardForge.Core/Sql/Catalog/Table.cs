using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>A table as one version of the catalog has it. Immutable: a change makes another one.</summary>
/// <remarks>Ids are never used again, so what an old row or a late write names by them is never taken for something else (R43).</remarks>
internal sealed record Table
{
    private TableStorage? _storage;

    public required long Id { get; init; }

    /// <summary>By which clients know it, whatever becomes of <see cref="Id"/>; 0: it has none yet. Never used again.</summary>
    public long Oid { get; init; }

    /// <summary>What the keys of its rows begin with: its id, or another one since it was truncated.</summary>
    public long StorageId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Schema { get; init; }

    public required string Name { get; init; }

    /// <summary>In the order in which <c>select *</c> shows them; hidden ones are at the end.</summary>
    public required IReadOnlyList<Column> Columns { get; init; }

    /// <summary>The primary key is the first one; its entries are the rows.</summary>
    public required IReadOnlyList<TableIndex> Indexes { get; init; }

    public IReadOnlyList<CheckRule> Checks { get; init; } = [];

    /// <summary>What its rows refer to. What refers to them: <see cref="CatalogImage.ReferencesTo"/>.</summary>
    public IReadOnlyList<ForeignKey> ForeignKeys { get; init; } = [];

    /// <summary>Of the next column or index.</summary>
    public int NextPartId { get; init; }

    /// <summary>Drawn anew with every index or rule that existing writers do not know: see <see cref="TableEpoch"/>. Null: there was
    /// none.</summary>
    public Guid? Epoch { get; init; }

    /// <summary>What was given behind WITH, each as <c>name=value</c>.</summary>
    public IReadOnlyList<string> Options { get; init; } = [];

    /// <summary>Where the types and functions of index expressions are looked up. Set by the catalog that holds the table.</summary>
    public CatalogImage? Catalog { get; set; }

    public TableIndex PrimaryKey => Indexes[0];

    /// <summary>How its rows are written and read.</summary>
    public TableStorage Storage
    {
        get
        {
            // A copy of the record has the field of the original.
            if (!ReferenceEquals(_storage?.Table, this))
                _storage = new TableStorage(this);
            return _storage!;
        }
    }

    public bool IsOfCatalog => Id < SystemTables.FirstUserId;

    /// <returns>-1: there is none of that name.</returns>
    public int FindColumn(string name)
    {
        for (int i = 0; i < Columns.Count; i++)
        {
            if (Columns[i].Name == name && !Columns[i].IsHidden)
                return i;
        }

        return -1;
    }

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

    /// <summary>A statement may give another value.</summary>
    ByDefault,

    /// <summary>Only with OVERRIDING SYSTEM VALUE.</summary>
    Always,
}

internal sealed record Column
{
    public required int Id { get; init; }

    public required string Name { get; init; }

    /// <summary>The type of its values. A domain that is set here is kept as <see cref="DeclaredType"/>, and reads as its base
    /// type.</summary>
    public required SqlType Type { get; init => (field, DeclaredType) = (value.Base, value); }

    public SqlType DeclaredType { get; private init; } = SqlTypes.Unknown;

    /// <summary>See <see cref="TypeModifier"/>.</summary>
    public int Modifier { get => DeclaredType.ModifierOr(field); init; } = TypeModifier.None;

    public bool IsNotNull { get; init; }

    /// <summary>An expression as it was written; null: NULL.</summary>
    public string? Default { get; init; }

    /// <summary>GENERATED ALWAYS AS: an expression over the other columns; null: statements give the value.</summary>
    public string? Generated { get; init; }

    public IdentityKind Identity { get; init; }

    /// <summary>Where the values of an identity or serial column come from.</summary>
    public long? SequenceId { get; init; }

    /// <summary>Of rows that are older than the column, as text; null: NULL.</summary>
    public string? Missing { get; init; }

    /// <summary>The key of a table that was given none.</summary>
    public bool IsHidden { get; init; }

    /// <summary><see cref="Missing"/> as a value.</summary>
    public SqlValue MissingValue => Missing is null ? SqlValue.Null : Type.Format.Parse(Missing, EvaluationContext.Default);
}

/// <summary>A CHECK constraint. <paramref name="Condition"/>: as it was written.</summary>
internal sealed record CheckRule(int Id, string Name, string Condition)
{
    /// <summary>False: rows that are older than the constraint were not checked.</summary>
    public bool IsValidated { get; init; } = true;

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }
}

/// <summary>What numbers a sequence gives. Its state is a row of its own, which no version of the catalog depends on.</summary>
internal sealed record Sequence
{
    public required long Id { get; init; }

    /// <summary>Of the row that says where it stands: another one whenever it begins anew, so that numbers which nodes have taken before
    /// are forgotten.</summary>
    public long StateId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Schema { get; init; }

    public required string Name { get; init; }

    public long Start { get; init; } = 1;

    public long Increment { get; init; } = 1;

    public long Min { get; init; } = 1;

    public long Max { get; init; } = long.MaxValue;

    public bool IsCycle { get; init; }

    /// <summary>It goes with that table; 0: with none.</summary>
    public long OwnerTable { get; init; }

    /// <summary>Id of the column of <see cref="OwnerTable"/> that it goes with.</summary>
    public int OwnerColumn { get; init; }

    public SqlType Type { get; init; } = SqlTypes.Int8;

    /// <summary>A node takes at least so many numbers at once.</summary>
    public long Cache { get; init; } = 1;
}
