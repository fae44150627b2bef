using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.CommonTables;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Groups;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>Gives out the places of a statement's rows.</summary>
/// <remarks>A statement has one kind of row, from its scans to its result: each column that is used anywhere, and each value that a step
/// computes, has a place of its own in it. A step
/// copies the row that it is given and fills in its places. So an inner query sees the outer row without any more ado, and so does the
/// inner side of a join.</remarks>
internal sealed class RowLayout
{
    private HashSet<int>? _unread;

    public int Count { get; private set; }

    public int Allocate() => Count++;

    public bool IsUnread(int slot) => _unread?.Contains(slot) == true;

    /// <summary>Of those that were given out so far; see <see cref="ReadPlaces"/>.</summary>
    public void KeepOnly(HashSet<int> read) => _unread = [.. Enumerable.Range(0, Count).Where(slot => !read.Contains(slot))];
}

/// <summary>A column that a name can mean. It gets its place when it is first used, so scans read only what somebody wants.</summary>
internal sealed class ScopeColumn(RowLayout layout, string name, SqlType type, int modifier)
{
    private int _slot = -1;

    public string Name { get; } = name;

    public SqlType Type => DeclaredType.Base;

    public SqlType DeclaredType { get; } = type;

    public int Modifier { get; } = type.ModifierOr(modifier);

    /// <summary>It is part of <c>*</c> and of the whole row.</summary>
    public bool IsShown => !IsHidden;

    /// <summary>The statement itself reads it, and not only a check or an index of its table.</summary>
    public bool IsNamed { get; private set; }

    /// <summary>It is read by itself, and not only as part of a whole row. A view that does so keeps it from being dropped.</summary>
    public bool IsNeeded { get; private set; }

    /// <summary>It was added after the view that is being bound. Only the whole row shows it.</summary>
    public bool IsNewerThanView { get; init; }

    /// <summary>The message for a statement that reads it; null: the user may.</summary>
    public string? Denial { get; set; }

    /// <summary>Every way in which a statement can name a column leads here.</summary>
    /// <exception cref="SqlException">42501.</exception>
    public SlotValue Read(string? table, int position = 0, bool isStored = false, bool isOfWholeRow = false)
    {
        for (ScopeColumn? column = this; column is not null && !isStored; column = column.Original)
        {
            column.IsNamed = column.Denial is null ? true : throw SecurityRunner.Denied(column.Denial);
            column.IsNeeded |= !isOfWholeRow;
        }

        return new SlotValue(DeclaredType, Modifier, Slot)
        {
            ColumnName = table is null ? null : $"{table}.{Name}",
            Position = position,
            Origin = Original?.Origin ?? Origin,
            Definition = Original?.Definition ?? Definition,
        };
    }

    public ColumnOrigin Origin { get; init; }

    public InnerColumn? Definition { get; set; }

    /// <summary>A hidden column that its name means all the same, as <c>xmin</c>. It stands behind the columns of its table.</summary>
    public bool IsSystem { get; private init; }

    public static ScopeColumn OfSystem(RowLayout layout, string name, SqlType type) =>
        new(layout, name, type, TypeModifier.None) { IsHidden = true, IsSystem = true };

    /// <summary>The key of a table that was given none: no name means it.</summary>
    public bool IsHidden { get; init; }

    /// <summary>One of two that USING made one: its name alone means the other.</summary>
    public bool IsMerged { get; set; }

    /// <summary>Another name for a column; null: it is one itself.</summary>
    public ScopeColumn? Original { get; set; }

    /// <summary>-1: nobody has asked.</summary>
    public int UsedSlot => Original is null ? _slot : StackGuard.Descend(Original).UsedSlot;

    /// <summary>The same once the statement is planned; -1: also if all who have asked turned out not to need it.</summary>
    public int FilledSlot => layout.IsUnread(UsedSlot) ? -1 : UsedSlot;

    public int Slot => Original is not null ? StackGuard.Descend(Original).Slot : _slot >= 0 ? _slot : _slot = layout.Allocate();
}

/// <summary>A table, or what stands for one, under the name that the query gives it.</summary>
internal sealed class ScopeTable(string name, IReadOnlyList<ScopeColumn> columns)
{
    public string Name { get; } = name;

    public string? Schema { get; init; }

    /// <summary>Of the table or view whose row type it has; 0: its rows are records.</summary>
    public uint RelationOid { get; set; }

    /// <summary>It is a function that gives one value a row, and its name means that value.</summary>
    public bool IsScalar { get; set; }

    /// <summary>A hidden column that holds the whole row, or null if that is put together from the columns.</summary>
    public ScopeColumn? WholeRow { get; init; }

    /// <summary>An outer join may give rows without it.</summary>
    public bool IsNullable { get; set; }

    /// <summary>A column that is NULL only in such rows; null: none is known.</summary>
    public ScopeColumn? NeverNull { get; init; }

    public IReadOnlyList<ScopeColumn> Columns { get; } = columns;

    /// <summary>The columns of USING of the joins that begin with this table, which <c>*</c> shows before its own.</summary>
    public List<ScopeColumn> Leading { get; } = [];

    /// <returns>The number of the column in that place; -1: none.</returns>
    public int FindSlot(int slot)
    {
        int i = Columns.Count - 1;
        while (i >= 0 && Columns[i].UsedSlot != slot)
            i--;
        return i;
    }

    /// <summary>Where <c>xmin</c> goes; -1: nobody has asked.</summary>
    public int TransactionSlot => Columns is [.., { IsSystem: true, Name: "xmin" } last] ? last.UsedSlot : -1;
}

/// <summary>The names that expressions of one query can use; behind them those of the queries around it.</summary>
internal sealed class Scope(Scope? outer)
{
    private Scope? _whole;

    public List<ScopeTable> Tables { get; } = [];

    public Scope? Outer { get; } = outer;

    /// <summary>How often something in it has looked at a query around it.</summary>
    public int OuterUses { get; private set; }

    /// <summary>How often its own columns were named, by itself or by inner queries.</summary>
    public int ColumnUses { get; private set; }

    /// <summary>Something in it looked at the row of a query around it, so it must run for each of them.</summary>
    public bool IsCorrelated => OuterUses > 0;

    /// <summary>Where aggregates of this query are collected; null: they are not allowed here.</summary>
    public AggregateList? Aggregates { get; set; }

    /// <summary>The same for window functions.</summary>
    public WindowList? Windows { get; set; }

    /// <summary>Functions of the select list that give rows; null: they are not allowed here.</summary>
    public SetCallList? SetFunctions { get; set; }

    /// <summary>Of GROUP BY, while what is shown of the groups is bound; null: rows are not grouped, or not yet.</summary>
    public GroupList? Groups { get; set; }

    /// <summary>GROUPING was called before the groups were known, so its expression is bound again.</summary>
    public bool AsksForGrouping { get; set; }

    /// <summary>Columns of this query that inner queries look at.</summary>
    public List<SlotValue> InnerReferences { get; } = [];

    /// <summary>Inner queries of the expressions that were bound and are not part of a plan yet.</summary>
    public List<Subquery> Subqueries { get; private init; } = [];

    /// <summary>Names from WITH.</summary>
    public Dictionary<string, CommonTableEntry> CommonTables { get; } = new(StringComparer.Ordinal);

    public CommonTableEntry? FindCommonTable(string name, int position)
    {
        for (Scope? scope = this; scope is not null; scope = scope.Outer)
        {
            if (!scope.CommonTables.TryGetValue(name, out CommonTableEntry? found))
                continue;
            found.Prepare(position);
            for (Scope inner = this; found.IsCorrelated && inner != scope; inner = inner.Outer!)
                inner.MarkCorrelated();
            return found;
        }

        return null;
    }

    /// <summary>The same without the tables of this query, for what stands beside them.</summary>
    public Scope WithoutTables()
    {
        Scope beside = new(Outer) { _whole = this };
        foreach ((string name, CommonTableEntry table) in CommonTables)
            beside.CommonTables.Add(name, table);
        return beside;
    }

    /// <summary>The same with the tables from a place on: a join's condition sees no others.</summary>
    public Scope From(int firstTable)
    {
        Scope part = new(Outer) { Subqueries = Subqueries, _whole = this };
        part.Tables.AddRange(Tables.Skip(firstTable));
        foreach ((string name, CommonTableEntry table) in CommonTables)
            part.CommonTables.Add(name, table);
        return part;
    }

    /// <returns>Null: no column has that name.</returns>
    public SlotValue? TryResolve(ColumnReference name, UsedNames? names = null)
    {
        for (Scope? scope = this; scope is not null; scope = scope.Outer)
        {
            if (scope.Find(name.Parts, name.Position, name.IsStored, names) is { } found)
                return Refer(scope, found);
        }

        return null;
    }

    /// <summary>This scope or the nearest one around it that has a table of the name.</summary>
    public Scope? FindOwner(IReadOnlyList<string> table)
    {
        Scope? scope = this;
        while (scope is not null && scope.FindTable(table) is null)
            scope = scope.Outer;
        return scope;
    }

    public SlotValue ReadForWholeRow(Scope owner, ScopeTable table, ScopeColumn column, int position) => Refer(owner,
        column.Read(column.IsHidden ? null : table.Name, position, column is { IsHidden: true, IsNewerThanView: false },
            isOfWholeRow: table.RelationOid != 0));

    /// <summary>Notes that this query reads a place of the row of <paramref name="owner"/>: itself, or one around it.</summary>
    public SlotValue Refer(Scope owner, SlotValue found)
    {
        owner.ColumnUses++;
        if (owner != this)
            owner.InnerReferences.Add(found);
        for (Scope inner = this; inner != owner; inner = inner.Outer!)
            inner.MarkCorrelated();
        return found;
    }

    private void MarkCorrelated()
    {
        for (Scope? scope = this; scope is not null; scope = scope._whole)
            scope.OuterUses++;
    }

    private SlotValue? Find(IReadOnlyList<string> parts, int position, bool isStored, UsedNames? names)
    {
        SlotValue? found = null;
        foreach (ScopeTable table in Tables)
        {
            if (!IsMeant(table, parts))
                continue;
            foreach (ScopeColumn column in table.Columns)
            {
                if (column.Name != parts[^1] || column is { IsHidden: true, IsSystem: false } || (parts.Count == 1 && column.IsMerged))
                    continue;
                if (found is not null)
                    throw new SqlException(SqlState.AmbiguousColumn, $"column reference \"{parts[^1]}\" is ambiguous", position);
                found = column.Read(table.Name, position, isStored);
                names?.Columns.Add(new UsedColumn(position, parts.Count - 1, table, column));
            }
        }

        return found;
    }

    private static bool IsMeant(ScopeTable table, IReadOnlyList<string> parts) => parts.Count switch
    {
        1 => true,
        2 => table.Name == parts[0],
        _ => table.Name == parts[^2] && table.Schema == parts[^3],
    };

    /// <summary>What <c>*</c> stands for: columns of USING first, and once.</summary>
    public IEnumerable<ScopeColumn> ShownColumns => ShownColumnsOf(Tables);

    public static IEnumerable<ScopeColumn> ShownColumnsOf(IEnumerable<ScopeTable> tables) => tables
        .SelectMany(static table => table.Leading.Concat(table.Columns)).Where(static column => column.IsShown && !column.IsMerged)
        .Distinct();

    public bool HasColumn(string name) =>
        Tables.Exists(table => table.Columns.Any(column => column.Name == name && (!column.IsHidden || column.IsSystem)));

    public ScopeTable? FindTable(IReadOnlyList<string> parts) =>
        Tables.Find(table => table.Name == parts[^1] && (parts.Count == 1 || table.Schema == parts[^2]));

    public SqlException Missing(IReadOnlyList<string> parts, int position)
    {
        if (parts[^1] is "ctid" or "tableoid" or "xmax" or "cmin" or "cmax" && Tables.Count > 0)
            return SqlException.NotSupported($"The system column {parts[^1]}", position);
        if (parts.Count == 1)
            return new SqlException(SqlState.UndefinedColumn, $"column \"{parts[0]}\" does not exist", position);
        for (Scope? scope = this; scope is not null; scope = scope.Outer)
        {
            if (scope.FindTable([.. parts.Take(parts.Count - 1)]) is not null)
                return new SqlException(SqlState.UndefinedColumn, $"column {string.Join('.', parts)} does not exist", position);
        }

        return new SqlException(SqlState.UndefinedTable, $"missing FROM-clause entry for table \"{parts[^2]}\"", position);
    }
}
