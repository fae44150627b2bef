using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Catalog;

/// <summary>The definition of an index or a primary key. For the key format, see <c>IndexLayout</c>.</summary>
internal sealed record TableIndex
{
    /// <summary>The index id of every primary key.</summary>
    public const int PrimaryId = 1;

    public const string PartitionKeyName = "(partition key)";

    public required int Id { get; init; }

    /// <summary>
    /// The id that follows the table's id in the index's keys. It differs from the index's id if the index was bulk built or rebuilt.
    /// </summary>
    public long StorageId
    {
        get => field == 0 ? Id : field;
        init;
    }

    public required string Name { get; init; }

    /// <summary>See <see cref="Table.Oid"/>.</summary>
    public long Oid { get; init; }

    public required IReadOnlyList<IndexColumn> Columns { get; init; }

    /// <summary>The ids of the INCLUDE columns.</summary>
    public IReadOnlyList<int> Included { get; init; } = [];

    /// <summary>The predicate of a partial index, as <see cref="ExpressionText"/> writes it, or null if every row has an entry.</summary>
    public string? Condition { get; init; }

    /// <summary>
    /// The partition key: the positions in <see cref="Columns"/> that are hashed to an entry's slot. If empty, a unique index hashes all
    /// its columns, and any other index stores each entry in its row's slot.
    /// </summary>
    public IReadOnlyList<int> PlacedBy { get; init; } = [];

    /// <summary>The ids of the columns in <see cref="PlacedBy"/>, or of all key columns if that is empty.</summary>
    public int[] GetPlacingColumns() => PlacedBy.Count == 0
        ? [.. Columns.Select(static column => column.ColumnId)] : [.. PlacedBy.Select(position => Columns[position].ColumnId)];

    /// <summary>Whether uniqueness is enforced on every write. False for a deferrable unique constraint.</summary>
    public bool IsUnique { get; init; }

    /// <summary>When uniqueness is checked. A deferrable constraint is stored as a non-unique index and checked afterwards.</summary>
    public ConstraintTiming Timing { get; init; }

    public bool IsNullsNotDistinct { get; init; }

    /// <summary>Whether the index is USING hash: partitioned by its column, and used only for equality.</summary>
    public bool IsHash { get; init; }

    /// <summary>The index method, such as <c>gin</c>. It is null for B-tree and hash, except in an exclusion constraint.</summary>
    public string? Method { get; init; }

    /// <summary>For an exclusion constraint, the operator of each key column.</summary>
    public IReadOnlyList<string> Operators { get; init; } = [];

    /// <summary>Whether a PRIMARY KEY or UNIQUE constraint created the index, which can then be dropped only with the constraint.</summary>
    public bool IsConstraint { get; init; }

    /// <summary>See <see cref="Table.Options"/>.</summary>
    public IReadOnlyList<string> Options { get; init; } = [];

    /// <summary>
    /// The version of the Unicode and time zone data that computed the entries (<see cref="IndexDataVersion"/>). Null if none is needed, or
    /// if an older node that uses its host's data may have written entries.
    /// </summary>
    public string? DataVersion { get; init; }

    /// <summary>The settings that compute the entries (<see cref="IndexSettings"/>), or null if none were recorded.</summary>
    public IReadOnlyList<string>? Settings { get; init; }

    public IndexMarks Marks { get; init; }

    /// <summary>The version of ICU that computed the keys (<see cref="IndexCollations"/>), or null if they need none.</summary>
    public string? CollationVersion { get; init; }

    /// <inheritdoc cref="IndexCollations.Suspended"/>
    public bool IsSuspended => CollationVersion == IndexCollations.Suspended;

    /// <inheritdoc cref="IndexCollations.Portable"/>
    public bool IsPortable => CollationVersion == IndexCollations.Portable;

    /// <summary>The statistics target of each key column, or none if no target was ever set. Only dumps use them.</summary>
    public IReadOnlyList<int> StatisticsTargets { get; init; } = [];

    /// <summary>The <see cref="Oid"/> of the index of the partitioned table to which this index is attached, or 0.</summary>
    public long Parent { get; init; }

    /// <summary>See <see cref="Table.GetPartitionKey"/>.</summary>
    public bool IsPartitionKey => Name == PartitionKeyName;

    public bool IsPrimary => Id == PrimaryId;

    /// <summary>Whether the index is that of a PRIMARY KEY constraint, be it deferrable or not.</summary>
    public bool IsDeclaredPrimary => (IsPrimary && !IsHidden) || Marks.HasFlag(IndexMarks.DeferrablePrimary);

    public string MethodName => Method ?? (IsHash ? "hash" : "btree");

    public bool IsExclusion => Operators.Count > 0;

    /// <summary>Whether the index is that of a deferrable unique constraint.</summary>
    public bool IsDeferrable => Timing != ConstraintTiming.Immediate && !IsExclusion;

    /// <summary>Whether the index is that of a constraint which is checked after the rows have been written.</summary>
    public bool IsCheckedAfterwards => IsDeferrable || IsExclusion;

    /// <summary>Whether the entries come from an expression or an operator class, which may need Unicode or time zone data.</summary>
    public bool IsComputed => Method is not null || Expressions.Any();

    /// <summary>
    /// Whether the index was created implicitly: to find the children of a foreign key, or as the key of a table without a primary key.
    /// </summary>
    public bool IsHidden => Name.StartsWith('(');

    /// <summary>Whether the index is unique, not partial and on plain columns, so that a foreign key can reference it.</summary>
    public bool IsKey => IsUnique && Condition is null && Columns.All(static column => column.Expression is null);

    /// <summary>The texts of the key expressions and of the predicate.</summary>
    public IEnumerable<string> Expressions => Columns.Select(static column => column.Expression).Append(Condition).OfType<string>();

    /// <summary>The ids of the key columns and INCLUDE columns as <c>pg_catalog</c> shows them, with 0 for an expression.</summary>
    public IEnumerable<int> ShownColumnsIn(Table table) => Columns.Select(column => column.ShownColumnIn(table)).Concat(Included);

    /// <summary>The texts of the keys that <c>pg_catalog</c> shows as expressions.</summary>
    public IEnumerable<string> ShownExpressionsIn(Table table) =>
        Columns.Where(column => column.ShownColumnIn(table) == 0).Select(static column => column.Expression).OfType<string>();

    /// <summary>Returns a storage parameter that is a number, or its default.</summary>
    public double NumberOption(string name, double otherwise) =>
        Options.FirstOrDefault(option => option.StartsWith(name + "=", StringComparison.Ordinal)) is { } found
            ? double.Parse(found.AsSpan(name.Length + 1), CultureInfo.InvariantCulture) : otherwise;

    public bool DependsOn(Column column) => Columns.Any(each => each.ColumnId == column.Id) || Included.Contains(column.Id)
        || Expressions.Any(expression => ExpressionColumns.Mentions(expression, column.Name));

    public TableIndex WithExpressions(Func<string, string> change) => this with
    {
        Columns = [.. Columns.Select(column => column.Expression is { } text ? column with { Expression = change(text) } : column)],
        Condition = Condition is null ? null : change(Condition),
    };

    /// <summary>Returns the names of the index's own columns, from which its default name is also built.</summary>
    public List<string> ColumnNamesIn(Table table)
    {
        List<string> names = [];
        foreach (IndexColumn column in Columns.Concat(Included.Select(static id => new IndexColumn { ColumnId = id })))
        {
            string first = column.Expression is null ? table.Columns[table.IndexOfColumn(column.ColumnId)].Name
                : ColumnNames.Of(StoredSpelling.Read(column.Expression)) is not ColumnNames.Unknown and var found ? found : "expr";
            string name = first;
            for (int number = 1; names.Contains(name); number++)
                name = $"{first}{number}";
            names.Add(name);
        }

        return names;
    }
}

/// <summary>
/// A key column of an index. <paramref name="ColumnId"/> is 0 for an expression. <paramref name="IsNullsFirst"/> refers to the index's
/// physical order.
/// </summary>
internal readonly record struct IndexColumn(int ColumnId, bool IsDescending, bool IsNullsFirst)
{
    /// <summary>The key expression as <see cref="ExpressionText"/> writes it, or null for a plain column.</summary>
    public string? Expression { get; init; }

    /// <summary>
    /// The OID of a predefined collation that orders as the column's own does, or 0. It is only shown. A key with any other collation is an
    /// <see cref="Expression"/>.
    /// </summary>
    public uint Collation { get; init; }

    /// <summary>Returns the id of the column that <c>pg_catalog</c> shows for this key, or 0 if it shows an expression.</summary>
    /// <remarks><c>name collate "de-x-icu"</c> is stored as an expression, but is a plain column in PostgreSQL.</remarks>
    public int ShownColumnIn(Table table) =>
        Expression is not null && StoredSpelling.Read(Expression) is CollateExpression { Operand: ColumnReference column }
        && table.FindColumn(column.Name) is >= 0 and int ordinal ? table.Columns[ordinal].Id : ColumnId;

    /// <summary>
    /// The operator class, or null for the default. In a B-tree, <c>text_pattern_ops</c> sorts as the default does.
    /// </summary>
    public string? OperatorClass { get; init; }

    /// <summary>The options of the operator class, such as <c>(siglen='32')</c>, or null.</summary>
    public string? ClassOptions { get; init; }

    /// <summary>The operator class with its options, as it is stored.</summary>
    public string? ClassText => ClassOptions is null ? OperatorClass : $"{OperatorClass} {ClassOptions}";
}
