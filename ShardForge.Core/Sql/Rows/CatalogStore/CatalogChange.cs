using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Writes catalog changes within a transaction, so that DDL commits or rolls back together with the transaction's rows.</summary>
/// <remarks>
/// Every change gives the catalog a new version (R43), and records the objects that it touched so that they can be locked.
/// </remarks>
internal sealed class CatalogChange(TransactionStore store, CatalogImage catalog)
{
    private readonly Dictionary<long, Table?> _tables = [];
    private readonly Dictionary<long, Sequence?> _sequences = [];
    private readonly Dictionary<long, RowRules> _rules = [];
    private readonly HashSet<long> _defined = [];
    private long _nextId = catalog.NextId;

    /// <summary>The role that owns new objects, or null for the administrator.</summary>
    public Role? Owner { get; init; }

    /// <summary>Schema-qualifies the types and functions in an expression's text.</summary>
    public Func<string, string> Qualify { get; init; } = static text => text;

    /// <summary>
    /// Rewrites an expression's date, time and object name literals so that every session interprets them as this session does.
    /// </summary>
    public Func<string, IEnumerable<Column>, SqlType?, string> FixLiterals { get; init; } = static (text, _, _) => text;

    public bool IsFinished { get; private set; }

    /// <summary>The current definitions of the tables that this change created or altered.</summary>
    public IEnumerable<Table> Tables => _tables.Values.OfType<Table>();

    /// <summary>The sequences that were created or altered, by id. A dropped sequence maps to null.</summary>
    public IReadOnlyDictionary<long, Sequence?> ChangedSequences => _sequences;

    /// <summary>Returns the tables with the given ids that still exist, and all that this change created or altered.</summary>
    public IEnumerable<Table> TablesAmong(IEnumerable<long> ids) =>
        ids.Where(id => !_tables.ContainsKey(id)).Select(catalog.FindTable).OfType<Table>().Concat(Tables);

    /// <summary>Returns the sequences that a table owns, with this change applied.</summary>
    public Sequence[] SequencesOf(long table) =>
    [
        .. catalog.SequencesOf(table).Where(each => !_sequences.ContainsKey(each.Id)),
        .. _sequences.Values.OfType<Sequence>().Where(each => each.OwnerTable == table),
    ];

    /// <summary>The sequences that need a new state, by id. Null stands before the start of the sequence.</summary>
    public Dictionary<long, SequenceState?> NewStates { get; } = [];

    /// <summary>The ids of sequence states that become obsolete at the commit.</summary>
    public List<long> OldStates { get; } = [];

    public Sequence GetSequence(long id) => _sequences.GetValueOrDefault(id) ?? catalog.GetSequence(id);

    /// <summary>Allocates an id for a new object. The catalog records the allocation when <see cref="Finish"/> is called.</summary>
    public long TakeId()
    {
        long id = DrawId?.Invoke(_nextId) ?? _nextId;
        _nextId = id + 1;
        return id;
    }

    /// <summary>
    /// Returns an id that is at least its argument and that no other transaction has. Null if no other transaction can be allocating ids.
    /// </summary>
    public Func<long, long>? DrawId { get; init; }

    /// <summary>The tables that were created or altered, by id. A dropped table maps to null.</summary>
    public IReadOnlyDictionary<long, Table?> ChangedTables => _tables;

    /// <summary>The ids of the views and sequences that were changed, created or dropped.</summary>
    public HashSet<long> ChangedRelations { get; } = [];

    /// <summary>The ids of all relations, types, routines and other objects in schemas that were changed, created or dropped.</summary>
    public IEnumerable<long> ChangedIds => _tables.Keys.Union(ChangedRelations).Union(_defined);

    /// <summary>The ids of the changed objects whose definitions were only printed again, and mean what they did.</summary>
    public HashSet<long> Reprinted { get; } = [];

    public List<uint> RenamedSchemas { get; } = [];

    /// <summary>The ids of the relations that new or changed definitions read, or name in a string.</summary>
    public HashSet<long> UsedRelations { get; } = [];

    /// <summary>The oids of the types and routines that were changed, or on which new or changed definitions depend.</summary>
    public HashSet<uint> UsedObjects { get; } = [];

    /// <summary>The schemas that get an object, a comment or a privilege.</summary>
    public HashSet<string> UsedSchemas { get; } = [];

    /// <summary>The roles that are changed, or that gain or lose an object, a privilege or a membership.</summary>
    public HashSet<uint> UsedRoles { get; } = [];

    /// <summary>The names of the databases that get a privilege, a comment or a setting.</summary>
    public HashSet<string> UsedDatabases { get; } = [];

    /// <summary>The table to which other transactions may be adding indexes too. Only its new index is written (R43).</summary>
    public long? SharedTable { get; set; }

    /// <summary>The names of the routines that new or changed definitions call.</summary>
    public HashSet<(string Schema, string Name)> CalledNames { get; } = [];

    /// <summary>The names that get one more routine, which could take the calls of another one.</summary>
    public HashSet<(string Schema, string Name)> OverloadedNames { get; } = [];

    /// <summary>
    /// The new names of objects, and the names of changed types and functions. For a schema or a role, the schema part is empty.
    /// </summary>
    public HashSet<(string Schema, string Name)> NewNames { get; } = [];

    private void NoteName(string schema, string name, bool isIndex = false)
    {
        if (!catalog.IsTaken(schema, name) && NewNames.Add((schema, name)) && !isIndex)
            UsedSchemas.Add(schema);
    }

    /// <summary>Notes an object that gets a comment or a privilege, and so must not be dropped before the commit.</summary>
    public void Use(NamedObject item)
    {
        if (item.Kind == ObjectKind.Schema)
            UsedSchemas.Add(item.Name);
        else if (item.Kind == ObjectKind.Database)
            UsedDatabases.Add(item.Name);
        else if (item.Kind == ObjectKind.Role)
            UsedRoles.Add(item.Oid);
        else
            UsedObjects.Add(item.Oid);
    }

    /// <summary>
    /// Creates, alters or drops a table. <paramref name="old"/> is null for a new table, and <paramref name="table"/> is null for a drop.
    /// </summary>
    public void Replace(Table? old, Table? table)
    {
        if (table is { Oid: 0 })
            AssignOwner(ObjectKind.Table, table.Id, table.Schema);
        if (table is null)
            Forget(Oids.Of(old!.Id));
        else
            table = WithOids(WithFixedLiterals(WithSchemas(WithCollationVersions(Check(table)))));
        foreach (int column in old is null || table is null
            ? [] : old.Columns.Select(static each => each.Id).Except(table.Columns.Select(static each => each.Id)))
            SetAccess(Oids.Of(old!.Id), column, grants: null);
        if (catalog.FindMaterialized((table ?? old!).Id) is { } view && (view.Schema, view.Name) != (table?.Schema, table?.Name))
            store.Put(CatalogRows.Of(view).Key, table is null
                ? null : CatalogRows.Of(view with { Schema = table.Schema, Name = table.Name }).Value);
        Dictionary<byte[], byte[]?> rows = new(ByteOrder.Instance);
        foreach (StoredEntry entry in old is null || old.Id == SharedTable ? [] : CatalogRows.Of(old))
            rows[entry.Key] = null;
        foreach (StoredEntry entry in table is null ? [] : table.Id == SharedTable ? RowsOfNewIndexes(old!, table) : CatalogRows.Of(table))
            rows[entry.Key] = entry.Value;
        foreach ((byte[] key, byte[]? value) in rows)
            store.Put(key, value);
        _tables[(table ?? old!).Id] = table;
        if (table is null)
            return;
        NoteName(table.Schema, table.Name);
        foreach (TableIndex index in table.Indexes.Where(static index => !index.IsHidden))
            NoteName(table.Schema, index.Name, isIndex: true);
        UsedObjects.UnionWith(TypesOf(table).Except(old is null ? [] : TypesOf(old)));

        static IEnumerable<uint> TypesOf(Table each) => each.Columns.Select(static column => column.DeclaredType.Oid);
    }

    private static IEnumerable<StoredEntry> RowsOfNewIndexes(Table old, Table table) => table.Indexes
        .Where(index => !old.Indexes.Any(known => known.Id == index.Id && known.Name == index.Name))
        .Select(index => CatalogRows.Of(table.Id, index));

    private Table Check(Table table)
    {
        RequireNoType(table.Schema, table.Name);
        if (table.IsPartitioned)
            RequirePartitionKeyInKeys(table);
        foreach (Column column in table.Columns)
            RequireStorable(column.Name, column.DeclaredType);
        if (IsRowTypeStored(table.Id) || table.Columns.Any(static column => StoredRowTypes.AreIn(column.DeclaredType)))
            Build(StoredRowTypes.OidOf(table.Id), StoredRowTypes.Describe(table));
        if (table.ForeignKeys.Any(key =>
            key.ReferencedTable != table.Id && IsTemporary(GetCurrent(key.ReferencedTable)) != IsTemporary(table)))
            throw new SqlException(SqlState.InvalidTableDefinition, "a foreign key cannot join a temporary table with a permanent one");
        return table;

        static bool IsTemporary(Table each) => SchemaNames.IsTemporary(each.Schema);
    }

    /// <summary>Each partition checks only its own rows, so equal keys must lie in the same partition.</summary>
    private static void RequirePartitionKeyInKeys(Table table)
    {
        if (table.Indexes.Any(static index => index.IsExclusion))
            throw new SqlException(SqlState.FeatureNotSupported, "exclusion constraints are not supported on partitioned tables");
        foreach (TableIndex index in table.Indexes.Where(static index => !index.IsHidden && (index.IsUnique || index.IsDeferrable)))
        {
            string kind = index.IsDeclaredPrimary ? "PRIMARY KEY" : "UNIQUE";
            foreach (IndexColumn part in table.GetPartitionKey().Columns)
            {
                if (part.Expression is not null)
                {
                    throw new SqlException(SqlState.FeatureNotSupported, $"unsupported {kind} constraint with partition key definition")
                    {
                        Detail = $"{kind} constraints cannot be used when partition keys include expressions.",
                    };
                }

                if (index.Columns.Any(column => column.ColumnId == part.ColumnId))
                    continue;
                throw new SqlException(
                    SqlState.FeatureNotSupported, "unique constraint on partitioned table must include all partitioning columns")
                {
                    Detail = $"{kind} constraint on table \"{table.Name}\" lacks column "
                        + $"\"{table.Columns[table.IndexOfColumn(part.ColumnId)].Name}\" which is part of the partition key.",
                };
            }
        }
    }

    /// <summary>Throws if a type has the name, because every table or view also defines a row type.</summary>
    private void RequireNoType(string schema, string name)
    {
        if (catalog.Defined.Types.Find(schema, name) is not null)
            throw new SqlException(SqlState.DuplicateObject, $"type \"{name}\" already exists");
    }

    public void RequireStorable(string column, SqlType type)
    {
        if ((type.Element ?? type).IsPseudo || type == SqlTypes.Unknown)
            throw new SqlException(SqlState.InvalidTableDefinition, $"column \"{column}\" has pseudo-type {type}");
        if ((type.Element ?? type) == SqlTypes.Tid)
            throw TidFormat.NoExternalForm();
        Use(column, type.OwnCollation);
    }

    /// <summary>Whether the change stores a text with nested arrays or subscripts, which version 0.2 read in another way.</summary>
    public bool NestsArrays { get; set; }

    /// <summary>Builds a type, and notes the relations whose row types it contains, so that they are locked.</summary>
    private void Build(uint oid, UserType type) => _ = catalog.Types.With(oid, type).Find(oid)!.Contains(part =>
    {
        if (StoredRowTypes.IsRowType(part.Oid) && part.Oid != oid)
            UsedRelations.Add(Oids.IdOf(CatalogTypes.SourceOf(part.Oid)));
        return false;
    });

    private bool IsRowTypeStored(long relation) => catalog.Defined.Types.FindRow(StoredRowTypes.OidOf(relation)) is not null;

    private void Use(string column, Collation? collation)
    {
        if (collation == Collation.Indeterminate)
        {
            throw new SqlException(SqlState.IndeterminateCollation, $"no collation was derived for column \"{column}\"")
            {
                Hint = "Use the COLLATE clause to set the collation explicitly.",
            };
        }

        if (collation is { IsUserDefined: true })
            UsedObjects.Add(collation.Oid);
    }

    // These are the indexes of a new table. One that is filled gets its version from TableChange.
    private Table WithCollationVersions(Table table)
    {
        return !table.Columns.Any(static column => IndexCollations.NeedsIcu(column.Type)) ? table : table with
        {
            Indexes = [.. table.Indexes.Select(index => index.CollationVersion is null && !index.Expressions.Any() && !table.IsPartitioned
                && table.Storage.LayoutOf(index).CollationVersion is { } version ? index with { CollationVersion = version } : index)],
        };
    }

    private Table WithSchemas(Table table) => table with
    {
        Columns = [.. table.Columns.Select(column => column with
        {
            Default = column.Default is null ? null : Qualify(column.Default),
            Generated = column.Generated is null ? null : Qualify(column.Generated),
        })],
        Checks = [.. table.Checks.Select(check => check with { Condition = Qualify(check.Condition) })],
        Indexes = [.. table.Indexes.Select(index => index.Expressions.All(text => Qualify(text) == text)
            ? index : index.WithExpressions(Qualify))],
    };

    // Index expressions are not handled here. Their literals are fixed when the index is defined, before its entries are computed.
    private Table WithFixedLiterals(Table table) => table with
    {
        Columns = [.. table.Columns.Select(column => column with
        {
            Default = column.Default is null ? null : FixLiterals(column.Default, [], column.Type),
            Generated = column.Generated is null ? null : FixLiterals(column.Generated, table.Columns, column.Type),
        })],
        Checks = [.. table.Checks.Select(check => check with { Condition = FixLiterals(check.Condition, table.Columns, null) })],
    };

    /// <summary>Assigns OIDs to new indexes and constraints. Existing objects keep theirs, even when the table is truncated.</summary>
    private Table WithOids(Table table) => table with
    {
        Oid = table.Oid != 0 ? table.Oid : table.Id,
        Indexes = [.. table.Indexes.Select(index => index.Oid != 0 ? index : index with { Oid = TakeId() })],
        Checks = [.. table.Checks.Select(check => check.Oid != 0 ? check : check with { Oid = TakeId() })],
        ForeignKeys = [.. table.ForeignKeys.Select(key => key.Oid != 0 ? key : key with { Oid = TakeId() })],
    };

    /// <summary>Returns a table's definition with this change applied. The table must exist.</summary>
    public Table GetCurrent(long id) => _tables.TryGetValue(id, out Table? table) ? table! : catalog.GetTable(id);

    /// <summary>Returns the foreign keys that reference a table, with this change applied.</summary>
    public IReadOnlyList<Reference> GetReferences(long table) =>
    [
        .. TablesAmong(catalog.Links.ChildrenOf(table)).SelectMany(static each => each.ForeignKeys,
                static (each, key) => new Reference(each, key))
            .Where(reference => reference.Key.ReferencedTable == table),
    ];

    public void Put(View view)
    {
        if (view.Id >= catalog.NextId)
            AssignOwner(ObjectKind.View, view.Id, view.Schema);
        RequireNoType(view.Schema, view.Name);
        if (IsRowTypeStored(view.Id))
            Build(StoredRowTypes.OidOf(view.Id), StoredRowTypes.Describe(view));
        NoteName(view.Schema, view.Name);
        ChangedRelations.Add(view.Id);
        UsedRelations.UnionWith(view.Sources);
        foreach (ViewColumn column in view.Columns)
            Use(column.Name, column.Collation);
        UsedObjects.UnionWith(view.Columns.Select(static column => column.TypeOid));
        Put(CatalogRows.Of(view));
    }

    /// <summary>Returns a relation's triggers and policies with this change applied.</summary>
    public RowRules RulesOf(long relation) => _rules.GetValueOrDefault(relation) ?? catalog.FindRules(relation) ?? new RowRules(relation);

    public void Put(RowRules rules)
    {
        RowRules old = RulesOf(rules.Relation);
        if (old.IsEmpty && rules.IsEmpty)
            return;
        foreach (long dropped in old.All.Select(static rule => rule.Id).Except(rules.All.Select(static rule => rule.Id)))
            DeleteComments(catalog.Defined.CommentsOn(Oids.Of(dropped)).Keys);
        _rules[rules.Relation] = rules;
        ChangedRelations.Add(rules.Relation);
        Put(RowRuleTable.RowOf(rules), isKept: !rules.IsEmpty);
    }

    // A constraint trigger also goes with the table that it names in FROM.
    private void ForgetRules(long relation)
    {
        Put(new RowRules(relation));
        foreach (RowRules rules in catalog.Links.UsersOf(relation).Select(RulesOf))
        {
            if (rules.Triggers.Any(trigger => trigger.Referenced == relation))
                Put(rules with { Triggers = [.. rules.Triggers.Where(trigger => trigger.Referenced != relation)] });
        }
    }

    public void Delete(View view)
    {
        store.Put(CatalogRows.Of(view).Key, null);
        Forget(Oids.Of(view.Id));
        ChangedRelations.Add(view.Id);
    }

    public void Put(SchemaObject defined)
    {
        // Build the type now, so that an invalid definition fails here and not when the catalog is next read.
        if (defined is UserType type)
        {
            Build(type.Oid, type);
            ForgetChecks(type.Oid, type.Checks);
        }

        if (defined.Id >= catalog.NextId)
            AssignOwner(NamedObject.Of(defined).Kind, defined.Id, defined.Schema);
        NewNames.Add((defined.Schema, defined.Name));
        UsedSchemas.Add(defined.Schema);
        UsedObjects.Add(defined.Oid);
        UsedObjects.UnionWith(defined is Routine routine ? routine.Parameters.Select(static each => each.Type).Append(routine.Result)
                .Concat(routine.Parts.Select(static part => part.Oid).Where(static oid => oid != 0))
            : (defined as UserType)?.Parts.Select(static part => part.Type) ?? []);
        _defined.Add(defined.Id);
        Put(ObjectTables.RowOf(defined));
    }

    public void Delete(SchemaObject defined)
    {
        store.Put(ObjectTables.RowOf(defined).Key, null);
        _defined.Add(defined.Id);
        Forget(defined.Oid);
        ForgetChecks(defined.Oid, kept: []);
    }

    private void ForgetChecks(uint domain, IReadOnlyList<DomainCheck> kept)
    {
        foreach (DomainCheck check in catalog.Defined.Types.Find(domain)?.Definition?.Checks ?? [])
        {
            if (!kept.Any(each => each.Id == check.Id))
                DeleteComments(catalog.Defined.CommentsOn(Oids.Of(check.Id)).Keys);
        }
    }

    public void Put(Sequence sequence)
    {
        if (sequence.Id >= catalog.NextId)
            AssignOwner(ObjectKind.Sequence, sequence.Id, sequence.Schema, sequence.OwnerTable);
        if (sequence.StateId >= catalog.NextId)
            NewStates.TryAdd(sequence.Id, null);
        _sequences[sequence.Id] = sequence;
        NoteName(sequence.Schema, sequence.Name);
        ChangedRelations.Add(sequence.Id);
        Put(CatalogRows.Of(sequence));
    }

    /// <summary>Gives the sequence a new state, which a rollback discards. Null stands before the sequence's start.</summary>
    public void Restart(Sequence sequence, SequenceState? state = null)
    {
        OldStates.Add(sequence.StateId);
        NewStates[sequence.Id] = state;
    }

    /// <summary>Drops a sequence and its state.</summary>
    public void Delete(Sequence sequence)
    {
        store.Put(CatalogRows.Of(sequence).Key, null);
        Forget(Oids.Of(sequence.Id));
        _sequences[sequence.Id] = null;
        ChangedRelations.Add(sequence.Id);
        NewStates.Remove(sequence.Id);
        OldStates.Add(sequence.StateId);
    }

    public void PutSchema(string name, Role? owner = null)
    {
        long oid = TakeId();
        NewNames.Add(("", name));
        AssignOwner(new NamedObject(ObjectKind.Schema, Oids.Of(oid), null, name), (owner ?? Owner ?? Role.Administrator).Oid);
        Put(CatalogRows.OfSchema(name, oid));
    }

    public void RenameSchema(string old, string name)
    {
        RenamedSchemas.Add(catalog.Objects.FindSchema(old)!.Oid);
        FreeSchemaName(old);
        NewNames.Add(("", name));
        Put(CatalogRows.OfSchema(name, catalog.GetSchemaOid(old)));
    }

    private void FreeSchemaName(string name) =>
        Put(CatalogRows.OfSchema(name, CatalogImage.DroppedOid), isKept: name == CatalogImage.PublicSchema);

    public void DeleteSchema(string name)
    {
        FreeSchemaName(name);
        if (SchemaNames.IsTemporary(name))
            store.Put(ObjectTables.RowOfTemporarySchema(name, Guid.Empty).Key, null);
        Forget(catalog.Objects.FindSchema(name)!.Oid);
    }

    // ---- owners and privileges

    private void AssignOwner(ObjectKind kind, long id, string schema, long table = 0) =>
        AssignOwner(new NamedObject(kind, Oids.Of(id), schema, ""),
        table > 0 && table < catalog.NextId ? catalog.Security.OwnerOf(Oids.Of(table)) : (Owner ?? Role.Administrator).Oid);

    /// <summary>Gives a new object its owner and the owner's default privileges.</summary>
    private void AssignOwner(NamedObject item, uint owner)
    {
        if (owner == Owner?.Oid && catalog.Security.Find(owner) is null)
            throw new SqlException(SqlState.UndefinedObject, $"role {owner} was concurrently dropped");
        if (owner != Role.Administrator.Oid)
            SetOwner(item.Oid, owner);
        if (catalog.Security.Defaults.Count == 0)
            return;
        DefaultAccessKey key = new(owner, Schema: 0, DefaultAccessKey.KindOf(item.Kind));
        IReadOnlyList<PrivilegeGrant>? general = catalog.Security.Defaults.GetValueOrDefault(key);
        IReadOnlyList<PrivilegeGrant>? ofSchema = catalog.Objects.FindSchema(item.Schema ?? "") is { } schema
            ? catalog.Security.Defaults.GetValueOrDefault(key with { Schema = schema.Oid }) : null;
        if ((general ?? ofSchema) is not null)
            SetAccess(item.Oid, column: 0,
                AccessList.Merge((general ?? AccessList.DefaultOf(item, owner)).Concat(ofSchema ?? [])
                .OrderBy(static grant => grant.Grantee)));
    }

    public void SetOwner(uint oid, uint owner)
    {
        UsedRoles.UnionWith([catalog.Security.OwnerOf(oid), owner]);
        Put(SecurityTables.Row(SecurityTables.Owners, Cell.Number(oid), Cell.Number(owner)),
            isKept: owner != SecurityImage.Empty.OwnerOf(oid));
    }

    public void SetAccess(uint oid, int column, IReadOnlyList<PrivilegeGrant>? grants)
    {
        UseRoles([.. catalog.Security.GrantsOn(oid, column) ?? [], .. grants ?? []]);
        Put(SecurityTables.Row(SecurityTables.Grants, Cell.Number(oid), Cell.Number(column), SecurityTables.Pack(grants ?? [])),
            isKept: grants is not null && (column == 0 || grants.Count > 0));
    }

    public void SetDefaultAccess(DefaultAccessKey key, IReadOnlyList<PrivilegeGrant>? grants)
    {
        UsedRoles.Add(key.Owner);
        UseRoles([.. catalog.Security.Defaults.GetValueOrDefault(key) ?? [], .. grants ?? []]);
        Put(SecurityTables.Row(SecurityTables.Defaults, Cell.Number(key.Owner), Cell.Number(key.Schema), Cell.Number(key.Letter),
            SecurityTables.Pack(grants ?? [])), isKept: grants is not null);
    }

    private void UseRoles(PrivilegeGrant[] grants) =>
        UsedRoles.UnionWith(grants.SelectMany(static each => (uint[])[each.Grantee, each.Grantor]));

    /// <summary>Deletes the owner, privileges and comments of a dropped object.</summary>
    public void Forget(uint oid)
    {
        if (catalog.FindTable(Oids.IdOf(oid)) is not null || catalog.FindView(Oids.IdOf(oid)) is not null)
            ForgetRules(Oids.IdOf(oid));
        if (catalog.Security.OwnerOf(oid) != Role.Administrator.Oid)
            SetOwner(oid, SecurityImage.Empty.OwnerOf(oid));
        foreach (int column in catalog.Security.ColumnGrantsOn(oid).Keys)
            SetAccess(oid, column, grants: null);
        foreach (DefaultAccessKey key in catalog.Security.Defaults.Keys.Where(key => key.Schema == oid))
            SetDefaultAccess(key, grants: null);
        DeleteComments(catalog.Defined.CommentsOn(oid).Keys);
    }

    /// <summary>Deletes the comments on the columns, indexes and constraints that this change has dropped.</summary>
    public void ForgetDroppedParts()
    {
        foreach ((long id, Table? table) in _tables)
        {
            if (catalog.FindTable(id) is not { } old)
                continue;
            HashSet<int> columns = [0, .. table?.Columns.Select(static column => column.Id) ?? []];
            DeleteComments(catalog.Defined.CommentsOn(Oids.Of(id)).Keys.Where(key => !columns.Contains(key.Column)));
            foreach (long part in PartsOf(old).Except(table is null ? [] : PartsOf(table)))
                DeleteComments(catalog.Defined.CommentsOn(Oids.Of(part)).Keys);
        }

        static IEnumerable<long> PartsOf(Table each) =>
        [
            .. each.Indexes.Where(static index => !index.IsHidden).Select(static index => index.Oid),
            .. each.Checks.Select(static check => check.Oid), .. each.ForeignKeys.Select(static key => key.Oid),
        ];
    }

    // A comment on a dropped object may have been changed meanwhile without a conflict, so it is validated only with the catalog's version.
    private void DeleteComments(IEnumerable<CommentKey> keys)
    {
        foreach (CommentKey key in keys)
            store.WriteDerived(ObjectTables.RowOf(key, text: null).Key, value: null);
    }

    /// <summary>Completes the change by writing a new catalog version.</summary>
    public void Finish()
    {
        Put(CatalogRows.OfVersion(store.NextRowId(), _nextId));
        IsFinished = true;
    }

    private void Put(StoredEntry entry, bool isKept = true) => store.Put(entry.Key, isKept ? entry.Value : null);
}
