using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

internal sealed record SchemaEntry(uint Oid, string Name)
{
    /// <summary>The oid of the schema's owner.</summary>
    public uint Role { get; init; } = Security.Role.Administrator.Oid;

    /// <summary>The ACL as text (see <see cref="AccessList"/>), or null for the default.</summary>
    public IReadOnlyList<string>? Access { get; init; }
}

/// <summary>A row of <c>pg_class</c>. <paramref name="Kind"/> is the <c>relkind</c> letter.</summary>
internal sealed record RelationEntry(uint Oid, string Name, SchemaEntry Schema, char Kind)
{
    /// <summary>The table's definition. For an index, it is the indexed table.</summary>
    public Table? Table { get; init; }

    public TableIndex? Index { get; init; }

    /// <summary>The entry of an index's table.</summary>
    public RelationEntry? Owner { get; init; }

    public Sequence? Sequence { get; init; }

    public View? View { get; init; }

    /// <summary>The oid of the relation's owner.</summary>
    public uint Role { get; init; } = Security.Role.Administrator.Oid;

    /// <summary>The ACL as text (see <see cref="AccessList"/>), or null for the default.</summary>
    public IReadOnlyList<string>? Access { get; init; }

    /// <summary>Whether the table has foreign keys or is referenced by any.</summary>
    public bool HasReferences { get; set; }

    /// <summary>Whether the sequence belongs to an identity column.</summary>
    public bool IsIdentity { get; set; }

    /// <summary>The columns, without hidden ones.</summary>
    public IReadOnlyList<ColumnEntry> Columns
    {
        get => LazyColumns?.Value ?? field;
        set;
    } = [];

    /// <summary>The entries of a table's indexes, without hidden ones.</summary>
    public IReadOnlyList<RelationEntry> Indexes { get; set; } = [];

    /// <summary>The constraints of a table. Foreign keys refer to other entries, so they are found later.</summary>
    public Lazy<IReadOnlyList<ConstraintEntry>>? LazyConstraints { private get; set; }

    public IReadOnlyList<ConstraintEntry> Constraints => LazyConstraints?.Value ?? [];

    /// <summary>The columns of an index. The types of its expressions may depend on other relations, so they are found later.</summary>
    public Lazy<IReadOnlyList<ColumnEntry>>? LazyColumns { private get; set; }

    public ColumnEntry GetColumn(string name) => Columns.FirstOrDefault(column => column.Name == name)
        ?? throw new SqlException(SqlState.UndefinedColumn, $"column \"{name}\" of relation \"{Name}\" does not exist");

    public ColumnEntry GetColumn(int number) => Columns.First(column => column.Number == number);

    public IReadOnlyList<int> DroppedNumbers { get => (Index is null ? Table?.DroppedNumbers : null) ?? field; init; } = [];

    /// <summary>The rows of <c>pg_attribute</c>, which lists dropped columns too.</summary>
    public IEnumerable<ColumnEntry> Attributes => DroppedNumbers.Count == 0 ? Columns
        : DroppedNumbers.Select(number => ColumnEntry.Dropped(this, number)).Concat(Columns).OrderBy(static column => column.Number);

    /// <returns>The column with that id, or null if it is hidden or was dropped.</returns>
    public ColumnEntry? FindColumn(int id) => Columns.FirstOrDefault(column => column.Id == id);
}

/// <summary>
/// A row of <c>pg_attribute</c>. <paramref name="Number"/> starts at 1, and <paramref name="Column"/> is null unless the relation is a user
/// table.
/// </summary>
internal sealed record ColumnEntry(RelationEntry Relation, int Number, string Name, SqlType Type, int Modifier, bool IsNotNull,
    Column? Column = null) : IRelationPart
{
    /// <summary>
    /// The id by which privileges, comments and views refer to the column. In a table, it does not change when other columns are dropped.
    /// Elsewhere it is the column's place.
    /// </summary>
    public int Id => Column?.Id ?? (IsDropped ? -Number : Number - Relation.DroppedNumbers.Count(each => each < Number));

    public bool IsDropped { get; private init; }

    /// <summary>The type modifier. A column of a domain type has none of its own.</summary>
    public int Modifier { get; } = Type.Parent is null ? Modifier : TypeModifier.None;

    /// <summary>The default expression, or null if there is none. A sequence default is written as <c>nextval(</c>oid<c>)</c>.</summary>
    public string? Default { get; init; }

    /// <summary>The expression of a generated column, or null.</summary>
    public string? Generated { get; init; }

    /// <summary>The expression in <c>pg_attrdef</c>: the default, or the expression of a generated column.</summary>
    public string? Expression => Generated ?? Default;

    public uint ExpressionOid => (Relation.Oid * 2_048) + (uint)Number;

    /// <summary>The sequence of an identity or serial column.</summary>
    public RelationEntry? Sequence { get; init; }

    public static int NumberAt(int ordinal, IReadOnlyList<int> droppedNumbers)
    {
        int number = ordinal + 1;
        for (int i = 0; i < droppedNumbers.Count && droppedNumbers[i] <= number; i++)
            number++;
        return number;
    }

    public static ColumnEntry Dropped(RelationEntry table, int number) =>
        new(table, number, $"........pg.dropped.{number}........", SqlTypes.Int4, TypeModifier.None, IsNotNull: false) { IsDropped = true };
}

/// <summary>
/// A row of <c>pg_constraint</c>. <paramref name="Kind"/> is the <c>contype</c> letter, and <paramref name="Numbers"/> are the 1-based
/// numbers of its columns.
/// </summary>
internal sealed record ConstraintEntry(uint Oid, string Name, RelationEntry Relation, char Kind, Lazy<IReadOnlyList<int>> Numbers)
    : IRelationPart
{
    public IReadOnlyList<int> Columns => Numbers.Value;

    public RelationEntry? Index { get; init; }

    public TableCheckConstraint? Check { get; init; }

    public bool ChecksWholeRow => Check is { Condition: var text } && ExpressionColumns.HasWholeRow(text, Relation.Table!);

    public ForeignKey? ForeignKey { get; init; }

    public ConstraintTiming Timing => ForeignKey?.Timing ?? Index?.Index!.Timing ?? ConstraintTiming.Immediate;

    /// <summary>The table that a foreign key references. <see cref="Index"/> is then an index of that table.</summary>
    public RelationEntry? Referenced { get; init; }

    public IReadOnlyList<int> ReferencedColumns { get; init; } = [];
}
