using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Allocates the slots of a statement's row.</summary>
/// <remarks>
/// A statement uses one row layout from its scans to its result. Each referenced column and each computed value has its own slot. An
/// operator copies its input row and fills in its own slots, so a correlated subquery or the inner side of a join sees the outer row
/// without any parameter passing.
/// </remarks>
internal sealed class RowLayout
{
    private HashSet<int>? _unread;

    public int Count { get; private set; }

    /// <summary>Rises whenever a column gets a slot or another one, so that maps from slots to columns can be kept until then.</summary>
    public int Version { get; set; }

    /// <summary>Tells which large values a scan need not read, or is null if it reads them all.</summary>
    public ILargeValueUse? LargeValues { get; set; }

    public int Allocate() => Count++;

    public bool IsUnread(int slot) => _unread?.Contains(slot) == true;

    /// <summary>
    /// Marks every slot allocated so far as unread, except those in <paramref name="read"/>; see <c>ColumnPruning</c>.
    /// </summary>
    public void KeepOnly(HashSet<int> read) => _unread = [.. Enumerable.Range(0, Count).Where(slot => !read.Contains(slot))];
}

/// <summary>Hands out the slots for the table columns of one branch of a long UNION.</summary>
/// <remarks>
/// Each branch starts from a fresh row, so all branches can use the same <paramref name="shared"/> slots. Otherwise a row would be as wide
/// as the union is long, and copying the rows would take quadratic time.
/// </remarks>
internal sealed class BranchSlots(RowLayout layout, List<int> shared)
{
    private int _count;

    public int Allocate()
    {
        if (_count == shared.Count)
            shared.Add(layout.Allocate());
        return shared[_count++];
    }
}

/// <summary>A column that is in scope. Its slot is allocated on first use, so scans decode only the referenced columns.</summary>
internal sealed class ScopeColumn(RowLayout layout, string name, SqlType type, int modifier)
{
    private int _slot = -1;

    public string Name { get; } = name;

    public SqlType Type => DeclaredType.Base;

    public SqlType DeclaredType { get; } = type.AsColumn;

    public int Modifier { get; } = type.ModifierOr(modifier);

    /// <summary>Whether the column is included in <c>*</c> and in the whole row.</summary>
    public bool IsVisible => !IsHidden;

    /// <summary>Whether the statement itself reads the column, as opposed to a constraint or index of its table.</summary>
    public bool IsNamed { get; private set; }

    /// <summary>
    /// Whether the column is read individually, and not only as part of a whole row. A view that does so prevents dropping the column.
    /// </summary>
    public bool IsNeeded { get; private set; }

    /// <summary>
    /// Whether the column was added after the view being bound was created. Only a whole-row reference includes such a column.
    /// </summary>
    public bool IsNewerThanView { get; init; }

    /// <summary>The permission error for reading the column, or null if the user may read it.</summary>
    public string? PermissionError { get; set; }

    /// <summary>Collects that error if the column's table is in a CTE.</summary>
    public DeferredDenial? Denial { get; set; }

    /// <summary>
    /// Returns an expression that reads the column. Every column reference goes through this method, which checks privileges.
    /// </summary>
    /// <exception cref="SqlException">42501: the user may not read the column.</exception>
    public SlotValue Read(string? table, int position = 0, bool isStored = false, bool isOfWholeRow = false)
    {
        if (!isStored)
            NoteRead(isOfWholeRow, readsSlot: true);
        return new SlotValue(DeclaredType, Modifier, Slot)
        {
            ColumnName = table is null ? null : $"{table}.{Name}",
            Position = position,
            Origin = Original?.Origin ?? Origin,
            MarkedTable = Original?.MarkedTable ?? MarkedTable,
            Definition = Original?.Definition ?? Definition,
        };
    }

    /// <summary>For a computed column of a view that is being changed, its expression over the columns below the view.</summary>
    public BoundExpression? Computation { get; set; }

    /// <summary>Whether the statement reads the column from its slot, and not only by its <see cref="Computation"/>.</summary>
    public bool IsSlotRead { get; set; }

    public BoundExpression ReadOrCompute(string table, int position, bool isStored)
    {
        if (Computation is not null && !isStored)
            NoteRead(isOfWholeRow: false, readsSlot: false);
        return Computation ?? Read(table, position, isStored);
    }

    private void NoteRead(bool isOfWholeRow, bool readsSlot)
    {
        for (ScopeColumn? column = this; column is not null; column = column.Original)
        {
            if (column.PermissionError is not null)
                DeferredDenial.Raise(column.Denial, AccessErrors.Denied(column.PermissionError));
            column.IsNamed = true;
            column.IsSlotRead |= readsSlot;
            column.IsNeeded |= !isOfWholeRow;
        }
    }

    public ColumnOrigin Origin { get; init; }

    public SubqueryColumn? Definition { get; set; }

    /// <summary>For a hidden column that the outer query has added to a subquery, its value in the subquery's row.</summary>
    public BoundExpression? InnerValue { get; init; }

    /// <inheritdoc cref="SlotValue.MarkedTable"/>
    public Table? MarkedTable { get; set; }

    /// <summary>
    /// Whether this is a system column such as <c>xmin</c>, which is hidden but can be referenced by name. It follows the table's own
    /// columns.
    /// </summary>
    public bool IsSystem { get; private init; }

    public static ScopeColumn OfSystem(RowLayout layout, string name, SqlType type) =>
        new(layout, name, type, TypeModifier.None) { IsHidden = true, IsSystem = true };

    /// <summary>
    /// Whether the column is hidden from <c>*</c> and from name lookup, like the generated key of a table without a primary key.
    /// </summary>
    public bool IsHidden { get; init; }

    /// <summary>Whether USING merged this column into another column, to which the unqualified name now refers.</summary>
    public bool IsMerged { get; set; }

    /// <summary>The column that this column is an alias of, or null if it is not an alias.</summary>
    public ScopeColumn? Original
    {
        get;
        set
        {
            field = value;
            layout.Version++;
        }
    }

    public RowLayout Layout => layout;

    /// <summary>Where the column gets its slot if it may share one with other branches of a union, and null otherwise.</summary>
    public BranchSlots? Branch { get; set; }

    /// <summary>The column's slot, or -1 if the column has not been referenced.</summary>
    public int UsedSlot => Original is null ? _slot : StackGuard.Descend(Original).UsedSlot;

    /// <summary>
    /// The slot that a scan must fill, or -1 if the column was never referenced or was pruned. Valid once the statement is planned.
    /// </summary>
    public int FilledSlot => layout.IsUnread(UsedSlot) || (Original ?? this).IsOnlyOfNewRow ? -1 : UsedSlot;

    /// <summary>Whether an UPDATE reads this virtual column only after the change. Its old value may fail, and is left out.</summary>
    public bool IsOnlyOfNewRow { get; set; }

    public int Slot => Original is not null ? StackGuard.Descend(Original).Slot : _slot >= 0 ? _slot : _slot = Allocate();

    private int Allocate()
    {
        layout.Version++;
        return Branch?.Allocate() ?? layout.Allocate();
    }
}

/// <summary>
/// A table, subquery or function that is in scope, under the name that the query gives it (a range table entry in PostgreSQL).
/// </summary>
internal sealed class ScopeTable(string name, IReadOnlyList<ScopeColumn> columns)
{
    // The columns of a wider table are found by hashing, because a statement that names them all would take quadratic time.
    private const int SearchedColumnsMax = 32;

    private Positions? _bySlot;
    private (int Count, ILookup<string, int>? Positions) _byName;

    public string Name { get; } = name;

    public string? Schema { get; init; }

    /// <summary>The OID of the table or view that defines the row type, or 0 if the rows are anonymous records.</summary>
    public uint RelationOid { get; set; }

    /// <summary>The stored table, or null for any other relation. <see cref="SystemColumns"/> needs its key.</summary>
    public Table? Table { get; init; }

    /// <summary>The primary key of a system catalog. It is empty for any other relation.</summary>
    public IReadOnlyList<ScopeColumn> CatalogKey { get; init; } = [];

    public InsertedRows? Inserted { get; set; }

    /// <summary>For OLD or NEW of RETURNING, the statement's target, whose columns it has in the same order. Otherwise null.</summary>
    public (ScopeTable Target, bool IsOld)? Version { get; init; }

    /// <summary>Whether this is the row that the condition of a policy or trigger is about.</summary>
    public bool IsOfCondition { get; init; }

    /// <summary>What replaces the references to this table if it is OLD or NEW of a rule, and otherwise null.</summary>
    public RuleRow? Substitute { get; init; }

    /// <summary>Whether this is a function that returns a scalar, so that the table's name refers to that value.</summary>
    public bool IsScalar { get; set; }

    /// <summary>The named type of the rows that a function returns, or null.</summary>
    public SqlType? RowType { get; set; }

    /// <summary>A hidden column that holds the whole row, or null if the whole row is assembled from the columns.</summary>
    public ScopeColumn? WholeRow { get; init; }

    /// <summary>Whether the table is on the nullable side of an outer join.</summary>
    public bool IsNullable { get; set; }

    /// <summary>A column that is NULL only in null-extended rows, or null if no such column is known.</summary>
    public ScopeColumn? NeverNull { get; set; }

    /// <summary>Whether the relation's scan can fill a hidden last column with true, to serve as <see cref="NeverNull"/>.</summary>
    public bool CanMarkRows { get; set; }

    public IReadOnlyList<ScopeColumn> Columns { get; private set; } = columns;

    /// <summary>The virtual generated columns, each with its expression over the others. Null unless they have been bound.</summary>
    public (ScopeColumn Column, BoundExpression Value)[]? Virtual { get; set; }

    /// <summary>The USING columns of the joins that start with this table. <c>*</c> lists them before the table's own columns.</summary>
    public List<ScopeColumn> Leading { get; } = [];

    /// <summary>The tables of the join that this is an alias of.</summary>
    public IReadOnlyList<ScopeTable> Joined { get; set; } = [];

    /// <summary>Returns the known <see cref="NeverNull"/> columns of this table, or of the tables that it joins.</summary>
    public (ScopeTable Table, ScopeColumn Column)[] RequestNeverNull(RowLayout layout)
    {
        StackGuard.Check();
        if (NeverNull is null && CanMarkRows)
            NeverNull = AddHidden(layout, new ConstantValue(SqlTypes.Boolean, SqlValue.From(true)));
        return NeverNull is null ? [.. Joined.SelectMany(table => table.RequestNeverNull(layout))] : [(this, NeverNull)];
    }

    public ScopeColumn AddHidden(RowLayout layout, BoundExpression value)
    {
        Columns = [.. Columns, new ScopeColumn(layout, "", value.Type, TypeModifier.None) { IsHidden = true, InnerValue = value }];
        return Columns[^1];
    }

    /// <summary>Computes the <see cref="Virtual"/> columns that are read, after a stored row has been copied to the slots.</summary>
    public void ComputeVirtual(SqlValue[] row)
    {
        foreach ((ScopeColumn column, BoundExpression value) in Virtual ?? [])
        {
            if (column.UsedSlot >= 0)
                row[column.UsedSlot] = value.Evaluate(row, EvaluationRun.ForConstants);
        }
    }

    public IEnumerable<BoundExpression> InnerValuesAfter(int count) =>
        Columns.Skip(count).Select(static column => column.InnerValue).OfType<BoundExpression>();

    /// <summary>Returns the index of the column that has a slot, or -1 if there is none.</summary>
    public int FindSlot(int slot)
    {
        if (Columns.Count > SearchedColumnsMax)
        {
            (int, int) state = (Columns[0].Layout.Version, Columns.Count);
            if (_bySlot is not { } known || known.State != state)
            {
                known = new Positions(state, []);
                for (int at = 0; at < Columns.Count; at++)
                    known.OfSlot[Columns[at].UsedSlot] = at;
                _bySlot = known;
            }

            return known.OfSlot.GetValueOrDefault(slot, -1);
        }

        int i = Columns.Count - 1;
        while (i >= 0 && Columns[i].UsedSlot != slot)
            i--;
        return i;
    }

    /// <summary>Returns the indexes of columns among which are all those with a name.</summary>
    public IEnumerable<int> CandidatesFor(string column)
    {
        IEnumerable<int> all = Enumerable.Range(0, Columns.Count);
        if (Columns.Count > SearchedColumnsMax && _byName.Count != Columns.Count)
            _byName = (Columns.Count, all.ToLookup(i => Columns[i].Name, StringComparer.Ordinal));
        return _byName.Positions?[column] ?? all;
    }

    /// <summary>The slot of <c>xmin</c>, or -1 if that column is not referenced.</summary>
    public int TransactionSlot => Columns is [.., { IsSystem: true, Name: "xmin" } last] ? last.UsedSlot : -1;

    private sealed record Positions((int Version, int Count) State, Dictionary<int, int> OfSlot);
}

/// <summary>The names that the expressions of one query level can reference. Lookup continues in the scopes of the outer queries.</summary>
internal sealed class Scope(Scope? outer)
{
    private Scope? _whole;

    public List<ScopeTable> Tables { get; } = [];

    public Scope? Outer { get; } = outer;

    /// <summary>The number of references from this query to outer queries.</summary>
    public int OuterUses { get; private set; }

    /// <summary>The number of references to this query's columns, including those from subqueries.</summary>
    public int ColumnUses { get; private set; }

    /// <summary>Whether this query references an outer query, and so must run for each outer row.</summary>
    public bool IsCorrelated => OuterUses > 0;

    /// <summary>Collects this query's aggregate calls. Null where aggregates are not allowed.</summary>
    public AggregateList? Aggregates { get; set; }

    /// <summary>Collects this query's window function calls. Null where they are not allowed.</summary>
    public WindowList? Windows { get; set; }

    /// <summary>Collects the select list's set-returning function calls. Null where they are not allowed.</summary>
    public SetReturningCallList? SetFunctions { get; set; }

    /// <summary>The GROUP BY clause, while the output of a query with grouping sets or GROUPING() is bound. Null otherwise.</summary>
    public GroupList? Groups { get; set; }

    /// <summary>Whether GROUPING() was bound before GROUP BY was known, so that the select list must be bound again.</summary>
    public bool AsksForGrouping { get; set; }

    public CallOrder Calls { get; set; }

    /// <summary>While a list that changes settings is bound, replaces its columns; see <see cref="MergedColumn"/>.</summary>
    public Func<SlotValue, SlotValue>? MergeColumn { get; set; }

    public SlotValue Merge(SlotValue column) => MergeColumn?.Invoke(column) ?? column;

    /// <summary>The columns of this query that subqueries reference.</summary>
    public List<SlotValue> InnerReferences { get; } = [];

    /// <summary>The subqueries of the expressions bound so far that have not been placed in a plan yet.</summary>
    public List<Subquery> Subqueries { get; private init; } = [];

    /// <summary>The CTEs defined at this level, by name.</summary>
    public Dictionary<string, ICteName> Ctes { get; } = new(StringComparer.Ordinal);

    public ICteName? FindCte(string name, int position)
    {
        for (Scope? scope = this; scope is not null; scope = scope.Outer)
        {
            if (!scope.Ctes.TryGetValue(name, out ICteName? found))
                continue;
            found.Prepare(position);
            for (Scope inner = this; found.IsCorrelated && inner != scope; inner = inner.Outer!)
                inner.MarkCorrelated();
            return found;
        }

        return null;
    }

    /// <summary>Returns a scope at the same level without this query's tables, for a FROM item that must not see its siblings.</summary>
    public Scope WithoutTables()
    {
        Scope beside = new(Outer) { _whole = this };
        foreach ((string name, ICteName table) in Ctes)
            beside.Ctes.Add(name, table);
        return beside;
    }

    /// <summary>
    /// Returns a scope with only the tables from <paramref name="firstTable"/> on. A join condition sees only the join's own tables.
    /// </summary>
    public Scope From(int firstTable)
    {
        Scope part = new(Outer) { Subqueries = Subqueries, _whole = this };
        part.Tables.AddRange(Tables.Skip(firstTable));
        foreach ((string name, ICteName table) in Ctes)
            part.Ctes.Add(name, table);
        return part;
    }

    /// <summary>Resolves a column reference in this scope or an outer scope. Returns null if no column has that name.</summary>
    public BoundExpression? TryResolve(ColumnReference name, UsedNames? names = null)
    {
        for (Scope? scope = this; scope is not null; scope = scope.Outer)
        {
            if (scope.Find(name.Parts, name.Position, name.IsStored, names) is not { } found)
                continue;
            found = found is SlotValue column ? scope.Merge(column) : found;
            ReferToAll(scope, found);

            // The output of an outer query may be grouped, and then the inputs of its columns are gone.
            return scope != this && scope.Aggregates is null && found is SlotValue around ? Merge(around) : found;
        }

        return null;
    }

    private void ReferToAll(Scope owner, BoundExpression value)
    {
        if (value is SlotValue slot)
            Refer(owner, slot);
        for (int i = 0; i < value.Operands.Count; i++)
            ReferToAll(owner, StackGuard.Descend(value.Operands[i]));
    }

    /// <summary>Returns the innermost scope that has a table with the name, or null.</summary>
    public Scope? FindOwner(IReadOnlyList<string> table)
    {
        Scope? scope = this;
        while (scope is not null && scope.FindTable(table) is null)
            scope = scope.Outer;
        return scope;
    }

    public SlotValue ReadForWholeRow(Scope owner, ScopeTable table, ScopeColumn column, int position) => Refer(owner,
        owner.Merge(column.Read(column.IsHidden ? null : table.Name, position, column is { IsHidden: true, IsNewerThanView: false },
            isOfWholeRow: table.RelationOid != 0 || table.RowType is not null)));

    /// <summary>Records a reference from this query to a slot of <paramref name="owner"/>, which is this scope or an outer scope.</summary>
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

    private BoundExpression? Find(IReadOnlyList<string> parts, int position, bool isStored, UsedNames? names)
    {
        BoundExpression? found = null;
        foreach (ScopeTable table in Tables)
        {
            if (!IsMeant(table, parts))
                continue;
            foreach (int at in table.CandidatesFor(parts[^1]))
            {
                ScopeColumn column = table.Columns[at];
                if (column.Name != parts[^1] || column is { IsHidden: true, IsSystem: false } || (parts.Count == 1 && column.IsMerged))
                    continue;
                if (found is not null)
                    throw new SqlException(SqlState.AmbiguousColumn, $"column reference \"{parts[^1]}\" is ambiguous", position);
                found = column.ReadOrCompute(table.Name, position, isStored);
                names?.Columns.Add(new UsedColumn(position, parts.Count - 1, table, column));
            }
        }

        return found;
    }

    public static bool IsMeant(ScopeTable table, IReadOnlyList<string> parts) => parts.Count switch
    {
        1 => true,
        2 => table.Name == parts[0],
        _ => table.Name == parts[^2] && table.Schema == parts[^3],
    };

    /// <summary>The columns that <c>*</c> expands to. USING columns come first, and only once.</summary>
    public IEnumerable<ScopeColumn> ShownColumns => ShownColumnsOf(Tables);

    public static IEnumerable<ScopeColumn> ShownColumnsOf(IEnumerable<ScopeTable> tables) => tables
        .SelectMany(static table => table.Leading.Concat(table.Columns)).Where(static column => column.IsVisible && !column.IsMerged)
        .Distinct();

    public bool HasColumn(string name) =>
        Tables.Exists(table => table.Columns.Any(column => column.Name == name && (!column.IsHidden || column.IsSystem)));

    public bool SeesColumn(string name) => HasColumn(name) || (Outer is not null && StackGuard.Descend(Outer).SeesColumn(name));

    public ScopeTable? FindTable(IReadOnlyList<string> parts) =>
        Tables.Find(table => table.Name == parts[^1] && (parts.Count == 1 || table.Schema == parts[^2]));

    public SqlException Missing(IReadOnlyList<string> parts, int position)
    {
        if (parts[^1] is "cmin" or "cmax" && Tables.Count > 0)
            return SqlException.NotSupported($"The system column {parts[^1]}", position);
        if (parts is ["system_user"])
            return SqlException.NotSupported("SYSTEM_USER", position);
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
