using System.Buffers;
using System.Collections.Concurrent;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>
/// A foreign key resolved against one catalog version. Maps child rows to parent keys and back, and plans the referential actions.
/// </summary>
internal sealed class ForeignKeyLink
{
    private const int PlansMax = 4_096;

    private readonly TableIndex _target;
    private readonly int _standing, _targetWidth;
    private readonly int[] _ordinals;
    private readonly int[] _targetOrdinals;
    private readonly SqlCast?[] _casts;
    private readonly ConcurrentDictionary<(string Text, string Settings), IRunnablePlan> _plans = new();
    private readonly ConcurrentDictionary<long, ForeignKeyLink> _toLeaves = new();
    private readonly Lazy<NamedObject?> _denial;
    private readonly Lazy<NamedObject?> _targetDenial;

    /// <param name="catalog">The catalog in which referential actions are planned.</param>
    /// <param name="reference">The foreign key and its referencing table.</param>
    /// <param name="target">The referenced table.</param>
    public ForeignKeyLink(CatalogImage catalog, Reference reference, Table target)
    {
        Catalog = catalog;
        Table = reference.Table;
        Key = reference.Key;
        Target = target;
        _target = Key.FindTarget(Target);
        _ordinals = [.. Key.Columns.Select(Table.IndexOfColumn)];
        _targetOrdinals = [.. Key.ReferencedColumns.Select(Target.IndexOfColumn)];
        _targetWidth = IsToPrimaryKey ? _targetOrdinals.Max() + 1 : Target.Columns.Count;
        _casts = [.. _ordinals.Select((ordinal, i) => FindCast(Table.Columns[ordinal].Type, Target.Columns[_targetOrdinals[i]].Type))];
        _denial = new(() => Authorization.FindKeyDenial(catalog, Table, Key.Columns));
        _targetDenial = new(() => Authorization.FindKeyDenial(catalog, Referenced, Key.ReferencedColumns.IdsIn(Target, Referenced)));
        bool haveSameKeys = Array.TrueForAll(_casts, static cast => cast is null);
        ChildIndex = haveSameKeys && FindIndex(Table, Key.Columns) is { IsSuspended: false } children
            && (children.CollationVersion is null || Table.Storage.LayoutOf(children).Refusal is null) ? children : null;
        _standing = IsToSharedRow() ? (Target.Epoch?.GetHashCode() ?? 0) | 1 : 0;
        ChecksChildren = catalog.FindRules(Table.Id)?.DisabledConstraints.Contains(Key.Oid) != true;
        ChecksParents = catalog.FindRules(Target.Id)?.DisabledConstraints.Contains(Key.Oid) != true;
    }

    public CatalogImage Catalog { get; }

    /// <summary>The referencing (child) table.</summary>
    public Table Table { get; }

    public ForeignKey Key { get; }

    /// <summary>False after DISABLE TRIGGER ALL on the referencing table.</summary>
    public bool ChecksChildren { get; }

    /// <summary>False after DISABLE TRIGGER ALL on the referenced table.</summary>
    public bool ChecksParents { get; }

    /// <summary>The index that finds a parent's children, or null if the child table must be scanned.</summary>
    public TableIndex? ChildIndex { get; }

    /// <summary>
    /// Whether the foreign key references the parent's primary key, so that a child's values give the parent's row key directly.
    /// </summary>
    public bool IsToPrimaryKey => _target.IsPrimary && !Target.IsPartitioned;

    /// <summary>See <see cref="CatalogImage.UnreadableIndexes"/>.</summary>
    public bool IsIndexUnreadable => Catalog.UnreadableIndexes?.Contains(_target) == true;

    /// <summary>The referenced (parent) table.</summary>
    public Table Target { get; }

    private string TableName => $"{(Table.IsPartitioned ? "" : "ONLY ")}{Identifiers.Quote(Table.Schema)}.{Identifiers.Quote(Table.Name)}";

    /// <summary>The table that the constraint names, of which <see cref="Target"/> may be a partition.</summary>
    private Table Referenced => Key.ReferencedTable == Target.Id ? Target : Catalog.GetTable(Key.ReferencedTable);

    private string[] ColumnNames => Array.ConvertAll(_ordinals, ordinal => Identifiers.Quote(Table.Columns[ordinal].Name));

    // The lock on the row's own parent or tenant travels with the lock on the row. Any other is in a shard that is not asked otherwise.
    private bool IsToSharedRow() => Table.IsByParent && IsToPrimaryKey && Target.Parent == 0
        && !(Table.FindParentIndex() ?? Table.PrimaryKey).GetPlacingColumns().All(Key.Columns.Contains);

    /// <summary>Returns the lock that a child takes on its parent's row.</summary>
    /// <remarks>Without a foreign key, a row is deleted without a lock. So a standing lock (R292) ends with the epoch.</remarks>
    public RowLockItem LockOf(byte[] parentKey) =>
        new(parentKey, new RowLockLevel(RowLockMode.KeyShare), RowLockKeep.IfPresent) { Standing = _standing };

    private static SqlCast? FindCast(SqlType type, SqlType target) => KeyTypes.HaveSameKeys(type, target) ? null
        : CastTable.TryFind(type, target, CastContext.Implicit, out SqlCast? cast) ? cast
            : throw new InvalidOperationException($"A foreign key column of type {type} has no implicit cast to {target}.");

    /// <summary>Returns whether a column of one type may reference a column of the other type.</summary>
    public static bool AreCompatible(SqlType type, SqlType target) =>
        KeyTypes.HaveSameKeys(type, target) || CastTable.TryFind(type, target, CastContext.Implicit, out _);

    /// <summary>
    /// Finds an index whose leading columns are the given columns in any order, and which can therefore find a parent's children.
    /// </summary>
    public static TableIndex? FindIndex(Table table, IReadOnlyList<int> columns)
    {
        HashSet<int> wanted = [.. columns];
        return table.Indexes.FirstOrDefault(index => index is { Condition: null, Method: null } && index.Columns.Count >= wanted.Count
            && wanted.SetEquals(index.Columns.Take(wanted.Count).Select(static column => column.ColumnId)));
    }

    /// <summary>
    /// Switches to the owner of the child table. A referential action runs as that owner, never as the user who triggered it.
    /// </summary>
    public EvaluationContext AsOwner(EvaluationContext context) =>
        context.AsOwner(Catalog.Security.GetOwner(Oids.Of(Table.Id)));

    /// <exception cref="SqlException">42501: the owner of the referenced table may not read its key columns.</exception>
    public void CheckTargetOwner()
    {
        if (_targetDenial.Value is { } denied)
            throw Authorization.Denied(denied);
    }

    // ---- from child to parent

    /// <summary>
    /// Returns a parent-shaped row with the values that a child references. Returns null if any of them is NULL, because the child then
    /// references nothing. For a primary key, the row ends with the last of those columns.
    /// </summary>
    public SqlValue[]? ToTarget(SqlValue[] row, EvaluationContext context)
    {
        SqlValue[] target = new SqlValue[_targetWidth];
        for (int i = 0; i < _ordinals.Length; i++)
        {
            SqlValue value = row[_ordinals[i]];
            if (value.IsNull)
                return null;
            target[_targetOrdinals[i]] = _casts[i]?.Body is { } body ? body([value], context) : value;
        }

        return target;
    }

    /// <summary>
    /// For a partitioned <see cref="Target"/>, returns the link to the leaf in which a parent with these values would be, or null.
    /// </summary>
    public ForeignKeyLink? FindLeaf(SqlValue[] target) =>
        PartitionRouter.Of(Catalog, Target).Descend(target) is not { IsPartitioned: false } leaf ? null
        : _toLeaves.GetOrAdd(leaf.Id, static (id, whole) => whole.To(whole.Catalog.GetTable(id)), this);

    private ForeignKeyLink To(Table leaf) => new(Catalog, new Reference(Table, Key.ToPartition(Catalog, leaf)), leaf);

    /// <summary>Returns whether two child rows reference the same parent.</summary>
    public bool HasSameValues(SqlValue[] left, SqlValue[] right)
    {
        if (SqlValue.AreIdentical(left, right, _ordinals))
            return true;
        ArrayBufferWriter<byte> lefts = new(32);
        ArrayBufferWriter<byte> rights = new(32);
        foreach ((int ordinal, int target) in _ordinals.Zip(_targetOrdinals))
        {
            // A citext that references a text has another parent after a change of its case.
            KeyColumn column = KeyColumn.Ascending(
                Table.Columns[ordinal].Type is { Template: null } type ? type : Target.Columns[target].Type);
            KeyEncoding.Append(lefts, column, left[ordinal]);
            KeyEncoding.Append(rights, column, right[ordinal]);
        }

        return lefts.WrittenSpan.SequenceEqual(rights.WrittenSpan);
    }

    /// <summary>Returns whether a child row satisfies the constraint without a parent, because of its NULLs.</summary>
    public bool NeedsNoParent(SqlValue[] row) => CountNulls(row) > 0 && !IsMixed(row);

    /// <summary>Returns whether a row violates MATCH FULL, because some of its referencing columns are NULL and others are not.</summary>
    public bool IsMixed(SqlValue[] row) => Key.IsMatchFull && CountNulls(row) is > 0 and int nulls && nulls < _ordinals.Length;

    private int CountNulls(SqlValue[] row)
    {
        int count = 0;
        foreach (int ordinal in _ordinals)
            count += row[ordinal].IsNull ? 1 : 0;
        return count;
    }

    /// <summary>Returns the key of the row or unique index entry that exists as long as a parent with these values exists.</summary>
    public byte[] EntryKeyOf(SqlValue[] target) =>
        Target.IsPartitioned && FindLeaf(target) is { } leaf ? leaf.EntryKeyOf(InColumnsOf(leaf.Target, target))
        : _target.IsPrimary ? Target.Storage.KeyOf(target)
        : !_target.IsSuspended ? Target.Storage.EntryOf(_target, target)!.Value.Key
        : throw new SqlException(SqlState.NotInRequiredState, $"index \"{_target.Name}\" is waiting to be rebuilt after a change of ICU");

    private SqlValue[] InColumnsOf(Table leaf, SqlValue[] target) =>
        [.. leaf.Columns.Select(column => column.IsHidden ? default : target[column.OrdinalIn(Target)])];

    /// <summary>Returns the parent's row key, given the entry stored at <see cref="EntryKeyOf"/>.</summary>
    public byte[] RowKeyOf(byte[] key, byte[] value) => _target.IsPrimary ? key : Target.Storage.RowKeyOf(_target, key, value);

    /// <summary>See <see cref="TableStorage.GuardKeyOf"/>.</summary>
    public byte[] GuardKeyOf(SqlValue[] target) => Target.Storage.GuardKeyOf(_target, target);

    // ---- from parent to children

    /// <summary>Returns a parent's referenced values, or null if any of them is NULL, so that no child can reference the row.</summary>
    public SqlValue[]? ValuesOf(SqlValue[] target)
    {
        SqlValue[] values = AllValuesOf(target);
        return Array.Exists(values, static value => value.IsNull) ? null : values;
    }

    /// <summary>Returns a parent's referenced values in the order of the constraint, including NULLs.</summary>
    public SqlValue[] AllValuesOf(SqlValue[] target) => Array.ConvertAll(_targetOrdinals, ordinal => target[ordinal]);

    public bool HasSameTargetValues(SqlValue[] left, SqlValue[] right) => Target.Storage.LayoutOf(_target).HasSameColumns(left, right);

    /// <summary>Whether the referenced columns of two rows have the same binary form, and are not merely equal.</summary>
    public bool HasIdenticalTargetValues(SqlValue[] left, SqlValue[] right) => Array.TrueForAll(_targetOrdinals, ordinal =>
        Target.Columns[ordinal].Type.Format.AreIdentical(left[ordinal], right[ordinal]));

    /// <summary>Returns the key range in which a new child of the parent with these values would appear.</summary>
    public PlacedRange RangeOf(SqlValue[] values)
    {
        if (ChildIndex is null)
            return new PlacedRange(NamespaceKey.Prefix(KeyNamespace.Tables, Table.Storage.PrefixOf(Table.PrimaryKey)), Table.Home);
        ArrayBufferWriter<byte> prefix = new(32);
        prefix.Write(Table.Storage.PrefixOf(ChildIndex));
        KeyColumn[] columns = Table.Storage.KeyColumnsOf(ChildIndex);

        // A foreign key may name a column twice, and its index then has it once.
        int count = Key.Columns.Distinct().Count();
        for (int i = 0; i < count; i++)
            KeyEncoding.Append(prefix, columns[i], values[IndexOf(ChildIndex.Columns[i].ColumnId)]);
        IndexLayout layout = Table.Storage.LayoutOf(ChildIndex);
        return new PlacedRange(NamespaceKey.Prefix(KeyNamespace.Tables, prefix.WrittenSpan),
            layout.SlotsOf(prefix.WrittenSpan[layout.Prefix.Length..], count));
    }

    private int IndexOf(int column)
    {
        for (int i = 0; i < Key.Columns.Count; i++)
        {
            if (Key.Columns[i] == column)
                return i;
        }

        return -1;
    }

    /// <summary>
    /// Plans the statement that applies a referential action to the children. Its parameters are the parent's old values, followed by the
    /// new values.
    /// </summary>
    public IRunnablePlan PlanAction(ReferentialAction action, bool isDelete, EvaluationContext evaluation)
    {
        SqlType[] types = Array.ConvertAll(_targetOrdinals, ordinal => Target.Columns[ordinal].Type.Plain);
        if (action is ReferentialAction.NoAction or ReferentialAction.Restrict && _denial.Value is { } denied)
            throw Authorization.Denied(denied);
        return Plan(TextOf(action, isDelete), [.. types, .. types], evaluation, checksNothing: action < ReferentialAction.Cascade);
    }

    /// <summary>Plans a query for a child with the same referencing values as <paramref name="row"/>, including NULLs.</summary>
    /// <returns>The plan and its parameters, or null if such a row needs no parent.</returns>
    public (IRunnablePlan Plan, SqlValue[] Parameters)? PlanSearch(SqlValue[] row, EvaluationContext evaluation)
    {
        SqlValue[] values = Array.ConvertAll(_ordinals, ordinal => row[ordinal]);
        if (Array.Exists(values, static value => value.IsNull) && !IsMixed(row))
            return null;
        IEnumerable<string> tests = ColumnNames.Select(
            (column, i) => values[i].IsNull ? $"{column} IS NULL" : $"{column} {EqualityOf(Table.Columns[_ordinals[i]])} ${i + 1}");
        string text = $"SELECT FROM {TableName} WHERE {string.Join(" AND ", tests)} LIMIT 1";
        return (Plan(text, Array.ConvertAll(_ordinals, ordinal => Table.Columns[ordinal].Type), evaluation, checksNothing: true), values);
    }

    // The session's search path may lack the schema of an extension's type.
    private static string EqualityOf(Column column) =>
        column.Type is { Template: not null, IsArray: false } ? $"OPERATOR({Identifiers.Quote(column.Type.Schema)}.=)" : "=";

    private IRunnablePlan Plan(string text, SqlType[] parameters, EvaluationContext evaluation, bool checksNothing)
    {
        // The plan depends on session settings, because defaults and the functions in checks are bound with them.
        string settings = evaluation.Server!.Session.Settings.View.Key;
        (string, string) key = (text, evaluation.RoutinePath is { } path ? string.Join('\0', [settings, .. path]) : settings);
        if (_plans.TryGetValue(key, out IRunnablePlan? known))
            return known;
        IRunnablePlan plan = evaluation.Server!.SessionAs<IExecutorSession>().Plan(SqlParser.Parse(text)[0].Statement, Catalog,
            AsOwner(evaluation) with { SkipsPrivilegeChecks = checksNothing, IsReferentialAction = true },
            new ParameterTable(parameters, names: null));
        if (_plans.Count >= PlansMax)
            _plans.Clear();
        if (plan.IsReusable)
            _plans.TryAdd(key, plan);
        return plan;
    }

    private string TextOf(ReferentialAction action, bool isDelete)
    {
        (string table, string[] columns) = (TableName, ColumnNames);
        string where =
            string.Join(" AND ", columns.Select((column, i) => $"{column} {EqualityOf(Target.Columns[_targetOrdinals[i]])} ${i + 1}"));
        IEnumerable<string> changed = isDelete && Key.OnDeleteColumns.Count > 0
            ? Key.OnDeleteColumns.Select(id => Identifiers.Quote(Table.Columns[Table.IndexOfColumn(id)].Name)) : columns;
        return action switch
        {
            ReferentialAction.NoAction or ReferentialAction.Restrict => $"SELECT 1 FROM {table} WHERE {where} LIMIT 1 FOR KEY SHARE",
            ReferentialAction.Cascade when isDelete => $"DELETE FROM {table} WHERE {where}",
            ReferentialAction.Cascade =>
                $"UPDATE {table} SET {string.Join(", ", columns.Select((column, i) => $"{column} = ${columns.Length + i + 1}"))} "
                    + $"WHERE {where}",
            ReferentialAction.SetNull =>
                $"UPDATE {table} SET {string.Join(", ", changed.Select(static column => $"{column} = NULL"))} WHERE {where}",
            _ => $"UPDATE {table} SET {string.Join(", ", changed.Select(static column => $"{column} = DEFAULT"))} WHERE {where}",
        };
    }

    // ---- errors

    public SqlException Missing(SqlValue[] row, EvaluationContext context) => Violation(
        $"insert or update on table \"{Table.Name}\" violates foreign key constraint \"{Key.Name}\"",
        $"Key ({Describe(Table, _ordinals, row, context)} is not present in table \"{Referenced.Name}\".");

    public SqlException Mixed() => Violation(
        $"insert or update on table \"{Table.Name}\" violates foreign key constraint \"{Key.Name}\"",
        "MATCH FULL does not allow mixing of null and nonnull key values.");

    public SqlException StillReferenced(SqlValue[] target, EvaluationContext context) => Violation(
        $"update or delete on table \"{Target.Name}\" violates foreign key constraint \"{Key.Name}\" on table \"{Table.Name}\"",
        $"Key ({Describe(Target, _targetOrdinals, target, context)} is still referenced from table \"{Table.Name}\".");

    private SqlException Violation(string message, string detail) => new(SqlState.ForeignKeyViolation, message)
    {
        Detail = detail,
        SchemaName = Table.Schema,
        TableName = Table.Name,
        ConstraintName = Key.Name,
    };

    /// <summary>Formats key columns and values as <c>a, b)=(1, 2)</c>. The caller supplies the first parenthesis.</summary>
    private static string Describe(Table table, int[] ordinals, SqlValue[] row, EvaluationContext context) =>
        $"{string.Join(", ", ordinals.Select(ordinal => table.Columns[ordinal].Name))})=("
        + $"{string.Join(", ", ordinals.Select(ordinal => table.Columns[ordinal].Type.Format.Format(row[ordinal], context)))})";
}
