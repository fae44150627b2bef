using System.Buffers;
using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Storage;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Builds a catalog version from another one and the rows that differ. Only the objects of those rows are decoded.</summary>
internal sealed class CatalogBuilder
{
    private readonly CatalogContents _old;
    private readonly SortedMap _rows;
    private readonly ILookup<long, byte[]> _changed;

    private CatalogBuilder(CatalogContents old, SortedMap rows, List<byte[]> changed) =>
        (_old, _rows, _changed) = (old, rows, changed.ToLookup(static key => CatalogRows.TableIdOf(key)));

    /// <summary>Applies rows, in which null is a delete. Rows that the catalog has already are ignored.</summary>
    /// <remarks><paramref name="cluster"/> is the version from which the rows of another database than the default one come.</remarks>
    public static CatalogImage Apply(CatalogImage catalog, IEnumerable<SortedMapEntry> entries, CatalogImage? cluster = null)
    {
        SortedMapEditor rows = new(catalog.Contents.Rows);
        List<byte[]> changed = [];
        foreach ((byte[] key, byte[]? value) in entries)
        {
            rows.TryGet(key, out byte[]? known);
            if (CatalogDifference.AreEqual(known, value))
                continue;
            if (value is null)
                rows.Remove(key);
            else
                rows.Put(key, value);
            changed.Add(key);
        }

        rows.TryGet(CatalogRows.VersionKey, out byte[]? row);
        (Guid version, long nextId, long number) = CatalogRows.ReadVersion(row!);
        CatalogContents contents = new CatalogBuilder(catalog.Contents, rows.ToMap(), changed).Build();
        return new CatalogImage(version, nextId, contents) { Number = number, Cluster = cluster! };
    }

    private CatalogContents Build()
    {
        ObjectImage defined = BuildObjects();
        HashSet<long> tables = [.. SystemTables.OfTables.SelectMany(IdsIn)];

        // A column holds the instance of its type.
        if (defined.Types != _old.Defined.Types)
            tables.UnionWith(defined.Types.Replaced.SelectMany(OldUsersOf).Where(_old.Tables.ContainsKey));
        CatalogContents contents = _old with
        {
            Rows = _rows,
            Databases = BuildDatabases(),
            Schemas = BuildSchemas(),
            Security = BuildSecurity(),
            Defined = defined,
            Tables = With(_old.Tables, tables, id => BuildTable(id, defined.Types)),
            Views = With(_old.Views, IdsIn(SystemTables.Views), id => RowsOf(SystemTables.Views, id).Select(View.FromRow).FirstOrDefault()),
            Sequences = With(_old.Sequences, IdsIn(SystemTables.Sequences),
                id => RowsOf(SystemTables.Sequences, id).Select(row => ToSequence(row, _old.Database)).FirstOrDefault()),
        };

        // A trigger or policy that was committed beside the DROP of its relation, by a transaction that had lost its lock, is left out.
        IEnumerable<long> dropped = IdsIn(SystemTables.Tables).Concat(IdsIn(SystemTables.Views)).Where(id => !HasRelation(id));
        contents = contents with
        {
            Rules = With(_old.Rules, IdsIn(RowRuleTable.Table).Concat(dropped),
                id => HasRelation(id) ? RowsOf(RowRuleTable.Table, id).Select(RowRuleTable.FromRow).FirstOrDefault() : null),
        };
        return contents.Relink(
            _old, tables.Union(_changed.SelectMany(static keys => keys).Select(CatalogRows.FindObjectId).OfType<long>()));

        bool HasRelation(long id) => contents.Tables.ContainsKey(id) || contents.Views.ContainsKey(id);
    }

    private static ImmutableSortedDictionary<long, T> With<T>(
        ImmutableSortedDictionary<long, T> old, IEnumerable<long> ids, Func<long, T?> build)
        where T : class
    {
        ImmutableSortedDictionary<long, T>.Builder objects = old.ToBuilder();
        foreach (long id in ids)
        {
            objects.Remove(id);
            if (build(id) is { } built)
                objects.Add(id, built);
        }

        return objects.ToImmutable();
    }

    private IEnumerable<long> IdsIn(Table table) => _changed[table.Id].Select(static key => CatalogRows.FindObjectId(key)!.Value);

    /// <summary>Returns the changed rows of a system table. A deleted row has its last values.</summary>
    private IEnumerable<(SqlValue[] Row, bool Exists)> ChangesOf(Table table) => _changed[table.Id].Select(key =>
    {
        bool exists = _rows.TryGet(key, out byte[]? value);
        if (!exists)
            _old.Rows.TryGet(key, out value);
        return (table.Storage.Read(key, value), exists);
    });

    private IEnumerable<SqlValue[]> RowsOf(Table table, long? id = null)
    {
        ArrayBufferWriter<byte> prefix = new(32);
        TableKey.AppendPrefix(prefix, table.Id, TableIndex.PrimaryId);
        if (id is { } first)
            KeyEncoding.AppendInteger(prefix, first);
        return _rows.In(NamespaceKey.Prefix(KeyNamespace.Tables, prefix.WrittenSpan), reverse: false)
            .Select(entry => table.Storage.Read(entry.Key, entry.Value));
    }

    private DatabaseImage BuildDatabases()
    {
        DatabaseImage databases = _old.Databases;

        // A built-in database needs no row.
        foreach ((SqlValue[] row, bool exists) in ChangesOf(DatabaseTables.Databases))
        {
            DatabaseEntry entry = DatabaseTables.ToDatabase(row);
            databases = databases.With(entry.Name, exists ? entry : DatabaseImage.Empty.Find(entry.Id));
        }

        foreach ((SqlValue[] row, bool exists) in ChangesOf(DatabaseTables.Settings))
        {
            string[] settings = !exists ? [] : [.. row[2].Array.Elements.Select(static setting => setting.Text)
                .Where(static setting => !SessionSettings.WasRemoved(setting.Split('=')[0]))];
            databases = databases.With(
                new SettingScope((uint)row[0].Integer, (uint)row[1].Integer), settings.Length > 0 ? [.. settings] : null);
        }

        return databases;
    }

    private ImmutableSortedDictionary<string, long> BuildSchemas()
    {
        ImmutableSortedDictionary<string, long> schemas = _old.Schemas;
        foreach ((SqlValue[] row, bool exists) in ChangesOf(SystemTables.Schemas))
        {
            long oid = exists ? row[1].Integer : row[0].Text == CatalogImage.PublicSchema ? 0 : CatalogImage.DroppedOid;
            schemas = oid == CatalogImage.DroppedOid ? schemas.Remove(row[0].Text) : schemas.SetItem(row[0].Text, oid);
        }

        return schemas;
    }

    private IEnumerable<long> OldUsersOf(uint type) => _old.Links.UsersOf(Oids.IdOf(CatalogTypes.SourceOf(type)));

    private Dictionary<uint, UserType?> FindChangedTypes()
    {
        UserTypes old = _old.Defined.Types;
        Dictionary<uint, UserType?> changes = ChangesOf(ObjectTables.Types)
            .ToDictionary(static each => Oids.Of(each.Row[0].Integer), static each => each.Exists ? ObjectTables.ToType(each.Row) : null);
        foreach (long id in old.Rows.Count == 0 ? [] : SystemTables.OfTables.Append(SystemTables.Views).SelectMany(IdsIn).Distinct())
        {
            if (old.FindRow(StoredRowTypes.OidOf(id)) is { } before && DescribeRow(id) is var now
                && ((before.Schema, before.Name) != (now.Schema, now.Name) || !before.Parts.SequenceEqual(now.Parts)))
            {
                changes[StoredRowTypes.OidOf(id)] = now;
            }
        }

        HashSet<uint> needed = StoredRowTypes.Complete(old, changes,
            ChangesOf(SystemTables.Columns).Where(static each => each.Exists).Select(static each => (uint)each.Row[4].Integer),
            DescribeRow);
        foreach (uint unused in old.Rows.Where(oid => !needed.Contains(oid) && !OldUsersOf(oid).Any()))
            changes[unused] = null;
        return changes;
    }

    /// <remarks>DROP … CASCADE goes in steps, between which a type can outlive the relation whose row type it contains.</remarks>
    private UserType DescribeRow(long id) => RowsOf(SystemTables.Tables, id).FirstOrDefault() is { } table
        ? StoredRowTypes.Describe(id, table[1].Text, table[2].Text, RowsOf(SystemTables.Columns, id)
            .Where(static row => !row[7].Boolean).OrderBy(static row => row[2].Integer)
            .Select(static row => new TypePart(
                row[3].Text, (uint)row[4].Integer, (int)row[5].Integer, Collation.Load(row[SystemTables.Columns.FindColumn("collation")]))))
        : RowsOf(SystemTables.Views, id).FirstOrDefault() is { } view ? StoredRowTypes.Describe(View.FromRow(view))
        : StoredRowTypes.Describe(id, CatalogImage.PublicSchema, "(dropped)", []);

    private ObjectImage BuildObjects()
    {
        ObjectImage defined = _old.Defined.With(FindChangedTypes());
        foreach ((SqlValue[] row, bool exists) in ChangesOf(ObjectTables.Routines))
            defined = defined.With(Oids.Of(row[0].Integer), exists ? ObjectTables.ToRoutine(row) : null);
        foreach ((SqlValue[] row, bool exists) in ChangesOf(ObjectTables.Comments))
            defined = defined.With(new CommentKey(row[0].Text, (uint)row[1].Integer, (int)row[2].Integer), exists ? row[3].Text : null);
        foreach ((SqlValue[] row, bool exists) in ChangesOf(ObjectTables.Temporary))
        {
            ImmutableDictionary<string, Guid> schemas = defined.TemporarySchemas;
            defined = defined with { TemporarySchemas = exists ? schemas.SetItem(row[0].Text, row[1].Uuid) : schemas.Remove(row[0].Text) };
        }

        if (_changed.Contains(TextSearchTables.Objects.Id))
            defined = defined.With(new TextSearchCatalog(RowsOf(TextSearchTables.Objects).Select(TextSearchTables.ToObject)));
        if (_changed.Contains(EventTriggerTable.Table.Id))
            defined = defined with { EventTriggers = [.. RowsOf(EventTriggerTable.Table).Select(EventTriggerTable.FromRow)] };
        if (_changed.Contains(PublicationTable.Table.Id))
            defined = defined with { Publications = [.. RowsOf(PublicationTable.Table).Select(PublicationTable.FromRow)] };
        if (_changed.Contains(CollationTable.Table.Id))
            defined = defined with { Collations = [.. RowsOf(CollationTable.Table).Select(CollationTable.ToCollation)] };
        return !_changed.Contains(ObjectTables.Extensions.Id) ? defined : defined with
        {
            Extensions = [.. RowsOf(ObjectTables.Extensions).Select(static row => new Extension(row[0].Integer, row[1].Text, row[2].Text))],
        };
    }

    private SecurityImage BuildSecurity()
    {
        SecurityImage security = _old.Security;
        if (_changed.Contains(SecurityTables.Roles.Id) || _changed.Contains(SecurityTables.Members.Id))
        {
            Role[] roles = [.. RowsOf(SecurityTables.Roles).Select(SecurityTables.ToRole)];
            HashSet<uint> notInheriting =
                [.. roles.Where(static role => !role.Has(RoleAttributes.Inherit)).Select(static role => role.Oid)];
            security = security.WithRoles(roles,
                RowsOf(SecurityTables.Members).SelectMany(row => SecurityTables.ToMemberships(row, oid => !notInheriting.Contains(oid))));
        }

        if (_changed.Contains(SecurityTables.Defaults.Id))
        {
            security = security.WithDefaults(
                RowsOf(SecurityTables.Defaults).ToDictionary(SecurityTables.ToKey, static row => SecurityTables.Unpack(row[3])));
        }

        foreach ((SqlValue[] row, bool exists) in ChangesOf(SecurityTables.Owners))
            security = security.WithOwner((uint)row[0].Integer, exists ? (uint)row[1].Integer : null);
        foreach ((SqlValue[] row, bool exists) in ChangesOf(SecurityTables.Grants))
            security = security.WithGrants((uint)row[0].Integer, (int)row[1].Integer, exists ? SecurityTables.Unpack(row[2]) : null);
        return security.WithDatabaseOwner(security.OwnerOf(_old.Database.Oid));
    }

    private Table? BuildTable(long id, UserTypes types)
    {
        if (RowsOf(SystemTables.Tables, id).FirstOrDefault() is not { } table)
            return null;
        IEnumerable<Column> columns =
            RowsOf(SystemTables.Columns, id).OrderBy(static row => row[2].Integer).Select(row => ToColumn(row, types));
        return ToTable(table, columns, [.. RowsOf(SystemTables.Indexes, id)], RowsOf(SystemTables.Constraints, id)) with
        {
            ForeignKeys = [.. RowsOf(SystemTables.References, id).Select(ToForeignKey)],
        };
    }

    private static Table ToTable(SqlValue[] row, IEnumerable<Column> columns, SqlValue[][] indexes,
        IEnumerable<SqlValue[]> checks) => new()
        {
            Id = row[0].Integer,
            StorageId = row[6].Integer,
            Options = [.. row[7].Array.Elements.Select(static option => option.Text)],
            Schema = row[1].Text,
            Name = row[2].Text,
            NextPartId = (int)Math.Max(row[3].Integer, indexes.Max(static index => index[1].Integer) + 1),
            Epoch = row[4].IsNull ? null : row[4].Uuid,
            IsUnlogged = row[8].Boolean,
            ReplicaIdentity = row[9].IsNull ? ReplicaIdentityKind.Default : (ReplicaIdentityKind)row[9].Integer,
            Statistics = SettingCells.ToStatistics(row[10]),
            Strategy = (PartitionStrategy)row[11].Integer,
            Parent = row[12].Integer,
            Bound = SettingCells.ToBound(row[13]),
            NumberedParents = [row[14].Integer, .. row[16].IsNull ? [] : row[16].Array.Elements.Select(static parent => parent.Integer)],
            DroppedNumbers = row[17].IsNull ? [] : Array.ConvertAll(row[17].Array.Elements, static number => (int)number.Integer),
            HasHadHeirs = row[15].Boolean,
            Home = SettingCells.ToHome(row[18]) ?? SlotRange.All,
            Colocation = row[19].IsNull ? null : row[19].Boolean,
            MoveCount = (int)row[20].Integer,
            IsByParent = !row[21].IsNull,
            Oid = row[5].Integer,
            Columns = [.. columns],
            Indexes = [.. indexes.Select(ToIndex)],
            Checks = [.. checks.Select(static check => new TableCheckConstraint((int)check[1].Integer, check[2].Text, check[3].Text)
            {
                Oid = check[4].Integer,
                IsValidated = check[5].Boolean,
                IsInherited = check[6].Boolean,
                IsNoInherit = check[7].Boolean,
            })],
        };

    private static Column ToColumn(SqlValue[] row, UserTypes types) => new()
    {
        Id = (int)row[1].Integer,
        Name = row[3].Text,
        Type = types.Find((uint)row[4].Integer)?.WithOwn(Collation.Load(row[SystemTables.Columns.FindColumn("collation")]))
            ?? throw new CorruptionException("the catalog of tables", 0,
                $"column {row[3].Text} has type {row[4].Integer}, which this build does not know."),
        Modifier = (int)row[5].Integer,
        IsNotNull = row[6].Boolean,
        IsHidden = row[7].Boolean,
        Identity = (IdentityKind)row[8].Integer,
        Default = row[9].IsNull ? null : row[9].Text,
        Missing = row[10].IsNull ? null : row[10].Text,
        SequenceId = row[11].IsNull ? null : row[11].Integer,
        Generated = row[12].IsNull ? null : row[12].Text,
        Settings = SettingCells.ToSettings(row[13]),
        IsInherited = row[15].Boolean,
        Dimensions = (int)row[16].Integer,
        IsVirtual = row[17].Boolean,
    };

    public static TableIndex ToIndex(SqlValue[] row)
    {
        SqlValue[] numbers = row[5].Array.Elements;
        return new TableIndex
        {
            Id = (int)row[1].Integer,
            Name = row[2].Text,
            IsUnique = row[3].Boolean,
            IsConstraint = row[4].Boolean,
            Oid = row[6].Integer,
            Columns = [.. Enumerable.Range(0, numbers.Length / 2).Select(i => new IndexColumn(
                (int)numbers[2 * i].Integer, (numbers[(2 * i) + 1].Integer & 1) != 0, (numbers[(2 * i) + 1].Integer & 2) != 0)
            {
                Expression = row[8].Array.Elements[i] is { IsNull: false } expression ? expression.Text : null,
                Collation = (uint)numbers[(2 * i) + 1].Integer >> 2,
                OperatorClass = row[9].Array.Elements[i].Text?.Split(' ')[0],
                ClassOptions = row[9].Array.Elements[i].Text?.Split(' ', 2).ElementAtOrDefault(1),
            })],
            StorageId = row[7].Integer,
            Included = Numbers(row[10]),
            Condition = row[11].IsNull ? null : row[11].Text,
            PlacedBy = Numbers(row[12]),
            Timing = (ConstraintTiming)row[13].Integer,
            IsNullsNotDistinct = row[14].Boolean,
            IsHash = row[15].Boolean,
            Options = [.. row[16].Array.Elements.Select(static option => option.Text)],
            CollationVersion = row[SystemTables.Indexes.FindColumn("collation_version")].Reference as string,
            StatisticsTargets = row[SystemTables.Indexes.FindColumn("statistics_targets")] is { IsNull: false } set ? Numbers(set) : [],
            Settings = row[SystemTables.Indexes.FindColumn("settings")] is { IsNull: false } settings
                ? [.. settings.Array.Elements.Select(static setting => setting.Text)] : null,
            DataVersion = row[17].IsNull ? null : row[17].Text,
            Marks = (IndexMarks)row[18].Integer,
            Method = row[19].IsNull ? null : row[19].Text,
            Operators = row[20].IsNull ? [] : [.. row[20].Array.Elements.Select(static symbol => symbol.Text)],
            Parent = row[21].Integer,
        };
    }

    private static ForeignKey ToForeignKey(SqlValue[] row) => new()
    {
        Id = (int)row[1].Integer,
        Name = row[2].Text,
        Columns = Numbers(row[3]),
        ReferencedTable = row[4].Integer,
        ReferencedColumns = Numbers(row[5]),
        IsMatchFull = row[6].Boolean,
        OnUpdate = (ReferentialAction)row[7].Integer,
        OnDelete = (ReferentialAction)row[8].Integer,
        OnDeleteColumns = Numbers(row[9]),
        Timing = (ConstraintTiming)row[10].Integer,
        IsValidated = row[11].Boolean,
        Oid = row[12].Integer,
        Parent = row[13].Integer,
    };

    private static int[] Numbers(SqlValue array) => [.. array.Array.Elements.Select(static element => (int)element.Integer)];

    public static Sequence ToSequence(SqlValue[] row, DatabaseId database) => new()
    {
        Database = database,
        Id = row[0].Integer,
        Schema = row[1].Text,
        Name = row[2].Text,
        Start = row[3].Integer,
        Increment = row[4].Integer,
        Min = row[5].Integer,
        Max = row[6].Integer,
        IsCycle = row[7].Boolean,
        OwnerTable = row[8].Integer,
        StateId = row[9].Integer,
        OwnerColumn = (int)row[10].Integer,
        IsUnlogged = row[13].Boolean,
        Type = SqlTypes.TryGet((uint)row[11].Integer, out SqlType? type) ? type : SqlTypes.Int8,
        Cache = row[12].Integer,
    };
}
