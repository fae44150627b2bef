using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Partitions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Builds and validates a table definition from CREATE TABLE, before the table is stored.</summary>
internal sealed class TableBuilder
{
    private readonly DdlContext _context;
    private readonly string _schema;
    private readonly string _table;
    private readonly List<Column> _columns = [];
    private readonly List<TableIndex> _indexes = [];
    private readonly List<TableCheckConstraint> _checks = [];
    private readonly List<(Func<Table, CommentKey> FindTarget, string Text)> _comments = [];
    private readonly List<ExtendedStatistics> _statistics = [];
    private readonly long _id;
    private int _nextPartId = TableIndex.PrimaryId + 1;
    private readonly List<(ExclusionConstraint Constraint, int Id)> _exclusions = [];

    public TableBuilder(DdlContext context, string schema, string table, long id)
    {
        _context = context;
        _schema = schema;
        _table = table;
        _id = id;
    }

    public required bool IsUnlogged { get; init; }

    /// <summary>The definition with the columns and indexes that have been added so far.</summary>
    private Table SoFar =>
        new() { Id = _id, Schema = _schema, Name = _table, Columns = _columns, Indexes = _indexes, IsUnlogged = IsUnlogged };

    public Table Build(CreateTable create)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_context.Cancellation);
        foreach (ObjectName parent in create.Inherits)
            AddParent(parent, create);

        // Columns and LIKE clauses are added in their written order.
        foreach (SyntaxNode part in create.Columns.Concat<SyntaxNode>(create.Likes).OrderBy(static part => part.Position))
        {
            if (part is LikeTable like)
                AddLike(like);
            else
                AddColumn((ColumnDefinition)part);
            SizeLimits.CheckColumns(_columns.Count);
        }

        IEnumerable<Constraint> ofColumns = create.Columns.SelectMany(static column => column.Constraints,
            static (column, each) => each is KeyConstraint key ? key with { Columns = [column.Name] } : each);
        foreach (Constraint constraint in KeyConstraint.Merge(ofColumns.Concat(create.Constraints)))
            AddConstraint(constraint);
        if (!_indexes.Exists(static index => index.IsPrimary))
            AddHiddenKey();
        Table table = new()
        {
            Id = _id,
            Schema = _schema,
            Name = _table,
            Columns = _columns,
            Indexes = [.. _indexes.OrderBy(static index => index.Id)],
            Checks = _checks,
            NextPartId = _nextPartId,
            IsUnlogged = IsUnlogged,
            Catalog = _context.Catalog,
        };
        table = Colocation.Place(_context, table, create.Options);
        foreach ((ExclusionConstraint exclusion, int id) in _exclusions)
        {
            TableIndex index = new IndexBuilder(_context).Build(table, exclusion, id);
            table = table with { Indexes = [.. table.Indexes.Append(index).OrderBy(static each => each.Id)] };
        }

        table = StorageOptions.Place(AddForeignKeys(table, create), _context.Change.GetCurrent);
        foreach (ExtendedStatistics copied in _statistics)
            table = table with { Statistics = [.. table.Statistics, StatisticsRunner.WithDefaultName(_context, table, copied)] };
        Verify(_context, table);
        return table;
    }

    private Table AddForeignKeys(Table table, CreateTable create)
    {
        ForeignKeyBuilder builder = new(_context);
        foreach (ColumnDefinition column in create.Columns)
        {
            foreach (ForeignKeyConstraint key in column.Constraints.OfType<ForeignKeyConstraint>())
                table = builder.Add(table, key, column.Name);
        }

        foreach (ForeignKeyConstraint key in create.Constraints.OfType<ForeignKeyConstraint>())
            table = builder.Add(table, key with { IsNotValid = false }, columnName: null);
        return table;
    }

    /// <summary>
    /// Binds the defaults, CHECK constraints and index expressions, so that errors appear now and not with the first row.
    /// </summary>
    public static void Verify(DdlContext context, Table table)
    {
        try
        {
            BindTexts(context, table);
        }
        catch (SqlException error) when (error.SqlState == SqlState.CannotCoerce && context.Catalog.FindTable(table.Id) is { } old
            && old.Checks.Any(check => ExpressionColumns.HasWholeRow(check.Condition, old)))
        {
            throw SqlException.NotSupported($"This change of \"{table.Name}\", whose whole row a check passes to a function,");
        }
        catch (SqlException error) when (error.Position != 0)
        {
            // The position is in a stored text, which the client did not send.
            throw error.WithoutPosition();
        }
    }

    private static void BindTexts(DdlContext context, Table table)
    {
        PlanContext plan = context.CreatePlan();
        ModifyPlanner changes = new(plan);
        foreach (Column column in table.Columns)
            changes.BindDefault(column);
        RequirePlainSources(table);
        VirtualColumnRules.Require(table);
        ScopeTable names = new(table.Name,
            [.. table.Columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier))]);
        changes.BindRules(table, names);
        foreach (TableIndex index in table.Indexes)
            IndexBuilder.Verify(table, index);
    }

    /// <summary>Rejects a generated column that references another generated column, since they are computed independently.</summary>
    public static void RequirePlainSources(Table table)
    {
        Column[] generated = [.. table.Columns.Where(static column => column.Generated is not null)];
        if (Array.Exists(generated, static column => ExpressionColumns.HasStar(column.Generated!)))
        {
            throw new SqlException(SqlState.InvalidObjectDefinition, "cannot use whole-row variable in column generation expression")
            {
                Detail = "This would cause the generated column to depend on its own value.",
            };
        }

        Column? used = Array.Find(generated, column => Array.Exists(generated,
            other => ExpressionColumns.Mentions(other.Generated!, column.Name)));
        if (used is null)
            return;
        throw new SqlException(SqlState.InvalidObjectDefinition,
            $"cannot use generated column \"{used.Name}\" in column generation expression")
        {
            Detail = "A generated column cannot reference another generated column.",
        };
    }

    // ---- columns

    private void AddColumn(ColumnDefinition definition)
    {
        Put(BuildColumn(definition, TakeColumnId(definition.Name, definition.Position)),
            definition.Constraints.Any(static each => each is DefaultConstraint));
    }

    private void AddParent(ObjectName name, CreateTable create)
    {
        Table parent = _context.CreatePlan().GetTable(name);
        Table before = SoFar with { Columns = [.. _columns], Catalog = _context.Catalog };
        foreach (Column column in before.Columns.Where(each => parent.FindColumn(each.Name) >= 0))
            InheritanceRunner.RequireAgreement(before, column, parent, create);
        AddLike(new LikeTable(0, name, ["compression", "defaults", "generated", "storage"]));
        for (int i = 0; i < _columns.Count; i++)
            _columns[i] = _columns[i] with { IsInherited = true };
        SizeLimits.CheckColumns(_columns.Count);
        foreach (TableCheckConstraint check in parent.Checks.Where(static each => !each.IsNoInherit))
        {
            if (PartitionSteps.FindCopy(parent, check, before with { Checks = _checks }, SqlState.DuplicateObject) is null)
                _checks.Add(new TableCheckConstraint(_nextPartId++, check.Name, check.Condition) { IsInherited = true });
        }
    }

    /// <summary>Returns a new id, or that of the inherited column with the same name.</summary>
    private int TakeColumnId(string name, int position) => _columns.Find(column => column.Name == name) switch
    {
        null => _nextPartId++,
        { IsInherited: true } inherited => inherited.Id,
        _ => throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" specified more than once", position),
    };

    /// <summary>Adds a column, or merges it with the inherited one. A written DEFAULT NULL is not stored, but still overrides.</summary>
    private void Put(Column column, bool hasDefault = false)
    {
        int ordinal = _columns.FindIndex(each => each.Id == column.Id);
        if (ordinal < 0)
        {
            _columns.Add(column);
            return;
        }

        Column inherited = _columns[ordinal];
        _context.Notice($"merging column \"{column.Name}\" with inherited definition");
        InheritanceRunner.RequireSameType(inherited, column);
        if (inherited.Generated is null ? column.Generated is not null
            : column.Default is not null || column.SequenceId is not null
                || (column.Generated is not null && column.IsVirtual != inherited.IsVirtual))
            throw new SqlException(SqlState.InvalidColumnDefinition, $"column \"{column.Name}\" must be generated as its parent's is");
        hasDefault |= column.Default is not null || column.SequenceId is not null;
        _columns[ordinal] = column with
        {
            IsNotNull = column.IsNotNull || inherited.IsNotNull,
            Default = hasDefault ? column.Default : inherited.Default,
            SequenceId = hasDefault ? column.SequenceId : inherited.SequenceId,
            Generated = column.Generated ?? inherited.Generated,
            IsVirtual = inherited.IsVirtual,
            Settings = column.Settings == ColumnSettings.None ? inherited.Settings : column.Settings,
        };
    }

    /// <summary>Applies a LIKE clause: copies another table's columns, and whatever INCLUDING asks for.</summary>
    private void AddLike(LikeTable like)
    {
        Table? source = _context.CreatePlan().FindTable(like.Name);
        Dictionary<int, int> ids = [];
        foreach (Column column in source?.Columns.Where(static column => !column.IsHidden) ?? FindFields(like.Name))
        {
            bool isIdentity = column.Identity != IdentityKind.None && like.Including.Contains("identity");
            ids[column.Id] = TakeColumnId(column.Name, like.Position);
            NoteComment(like, new CommentKey("pg_class", _context.Finder.Get(ObjectKind.Table, like.Name).Oid, column.Id),
                table => new CommentKey("pg_class", Oids.Of(table.Id), ids[column.Id]));
            Put(new Column
            {
                Id = ids[column.Id],
                Name = column.Name,
                Type = column.DeclaredType,
                Modifier = column.Modifier,
                IsNotNull = column.IsNotNull,
                Settings = ColumnSettings.None with
                {
                    Storage = like.Including.Contains("storage") ? column.Settings.Storage : null,
                    Compression = like.Including.Contains("compression") ? column.Settings.Compression : null,
                },
                Default = like.Including.Contains("defaults") ? column.Default : null,
                Generated = like.Including.Contains("generated") ? column.Generated : null,
                IsVirtual = like.Including.Contains("generated") && column.IsVirtual,
                Identity = isIdentity ? column.Identity : IdentityKind.None,
                SequenceId = isIdentity ? CopySequence(column, ids[column.Id])
                    : column.Identity == IdentityKind.None && like.Including.Contains("defaults") ? column.SequenceId : null,
            });
        }

        if (source is null)
            return;
        _statistics.AddRange((like.Including.Contains("statistics") ? source.Statistics : []).Select(each => new ExtendedStatistics(
            _context.Change.TakeId(), _schema, "", each.Kinds, [.. each.Columns.Select(id => ids[id])], each.Expressions)));
        foreach (TableCheckConstraint check in like.Including.Contains("constraints") ? source.Checks : [])
        {
            AddCheck(check.Name, check.Condition, check.IsNoInherit, like.Position);
            NoteComment(like, new CommentKey("pg_constraint", Oids.Of(check.Oid)),
                table => new CommentKey("pg_constraint", Oids.Of(table.Checks.First(each => each.Name == check.Name).Oid)));
        }

        if (!like.Including.Contains("indexes"))
            return;
        foreach (TableIndex index in source.Indexes.Where(static index => !index.IsHidden))
        {
            if (index.IsDeclaredPrimary)
                RequireNoPrimaryKey(like.Position);
            List<string> names = index.ColumnNamesIn(source);
            string[] parts = index.IsDeclaredPrimary ? [_table, "pkey"]
                : [_table, .. names, index.IsExclusion ? "excl" : index.IsConstraint ? "key" : "idx"];
            _indexes.Add(index with
            {
                Id = index.IsPrimary ? TableIndex.PrimaryId : _nextPartId++,
                Name = _context.ChooseName(_schema, parts, _indexes.Select(static other => other.Name)),
                Oid = 0,
                Marks = index.Marks & (IndexMarks.DeferrablePrimary | IndexMarks.Digests | IndexMarks.Corrected),
                Parent = 0,
                Columns = [.. index.Columns.Select(column => column with { ColumnId = ids.GetValueOrDefault(column.ColumnId) })],
                Included = [.. index.Included.Select(id => ids[id])],
                StorageId = 0,
            });
            int id = _indexes[^1].Id;
            NoteComment(like, new CommentKey("pg_class", Oids.Of(index.Oid)),
                table => new CommentKey("pg_class", Oids.Of(table.Indexes.First(each => each.Id == id).Oid)));
        }
    }

    /// <summary>Creates the sequence of a copied identity column. It has the source's options and begins at the start value.</summary>
    private long CopySequence(Column source, int id)
    {
        Sequence model = _context.Change.GetSequence(source.SequenceId!.Value);
        Sequence sequence = _context.Change.GetSequence(AddSequence(id, source.Name, source.Type, []));
        _context.Change.Put(sequence with
        {
            Start = model.Start,
            Increment = model.Increment,
            Min = model.Min,
            Max = model.Max,
            IsCycle = model.IsCycle,
            Cache = model.Cache,
        });
        return sequence.Id;
    }

    private void NoteComment(LikeTable like, CommentKey source, Func<Table, CommentKey> findTarget)
    {
        if (like.Including.Contains("comments") && _context.Catalog.Defined.FindComment(source) is { } text)
            _comments.Add((findTarget, text));
    }

    /// <summary>Writes the comments that LIKE copies. The table is stored by now, so its checks and indexes have their oids.</summary>
    public void WriteComments()
    {
        foreach ((Func<Table, CommentKey> findTarget, string text) in _comments)
        {
            StoredEntry row = ObjectTables.RowOf(findTarget(_context.Change.GetCurrent(_id)), text);
            _context.Store.Put(row.Key, row.Value);
        }
    }

    /// <summary>Returns the columns of a view or composite type that LIKE names.</summary>
    private IEnumerable<Column> FindFields(ObjectName name) =>
        _context.Finder.Get(ObjectKind.Table, name).Relation is { Kind: 'v' or 'c' } relation
            ? relation.Columns.Select(static each =>
                new Column { Id = each.Id, Name = each.Name, Type = each.Type, Modifier = each.Modifier })
            : throw new SqlException(SqlState.WrongObjectType, $"relation \"{name.Name}\" is invalid in LIKE clause", name.Position);

    public Column BuildColumn(ColumnDefinition definition, int id)
    {
        SqlType? serial = SerialType(definition.Type);
        ColumnClauses.Check(definition, isSerial: serial is not null, _table);
        SqlType type = _context.Collate(serial ?? _context.CreatePlan().Types.Resolve(definition.Type), definition.Collation);
        if (type.IsPseudo || type == SqlTypes.Unknown)
        {
            throw new SqlException(SqlState.InvalidTableDefinition, $"column \"{definition.Name}\" has pseudo-type {type}",
                definition.Position);
        }

        Column column = new()
        {
            Id = id,
            Name = definition.Name,
            Type = type,
            Modifier = serial is null ? TypeModifier.Encode(type, definition.Type) : TypeModifier.None,
            Dimensions = definition.Type.ArrayDimensions,
            IsNotNull = serial is not null,
            SequenceId = serial is null ? null : AddSequence(id, definition.Name, type, []),
        };
        column = definition.Settings.Aggregate(column, SettingAlterations.With);
        foreach (Constraint constraint in definition.Constraints)
        {
            switch (constraint)
            {
                case NullConstraint @null:
                    column = column with { IsNotNull = !@null.IsNullable || column.IsNotNull };
                    break;
                case DefaultConstraint @default:
                    column = new SequenceRunner(_context).WithDefault(column, @default.Value);
                    break;
                case IdentityConstraint identity:
                    column = column with
                    {
                        IsNotNull = true,
                        Identity = identity.IsAlways ? IdentityKind.Always : IdentityKind.ByDefault,
                        SequenceId = AddSequence(id, column.Name, type, identity.Options),
                    };
                    break;
                case GeneratedConstraint generated:
                    column = column with { Generated = ExpressionText.Write(generated.Value), IsVirtual = generated.IsVirtual };
                    break;
            }
        }

        return column;
    }

    private static SqlType? SerialType(TypeReference type) => type.Name is { Schema: null, Name: var name } ? name switch
    {
        "serial" or "serial4" => SqlTypes.Int4,
        "bigserial" or "serial8" => SqlTypes.Int8,
        "smallserial" or "serial2" => SqlTypes.Int2,
        _ => null,
    } : null;

    private long AddSequence(int id, string name, SqlType type, IReadOnlyList<SequenceOption> options) =>
        new SequenceRunner(_context).CreateFor(SoFar, new Column { Id = id, Name = name, Type = type }, options);

    /// <summary>Adds a hidden primary key of ascending row ids to a table that declares none, because every row needs a key.</summary>
    private void AddHiddenKey()
    {
        (Column column, TableIndex index) = Table.CreateHiddenKey(_nextPartId++);
        _columns.Add(column);
        _indexes.Add(index);
    }

    // ---- constraints

    private void AddConstraint(Constraint constraint)
    {
        Interrupts.Check();
        switch (constraint)
        {
            case KeyConstraint key:
                AddKey(key);
                break;
            case ExclusionConstraint exclusion:
                _exclusions.Add((exclusion, _nextPartId++));
                break;
            case CheckConstraint check:
                string condition = ExpressionText.Write(check.Condition);
                string name = check.Name
                    ?? _context.ChooseName(_schema, NameOfCheck(SoFar, condition), _checks.Select(static other => other.Name));
                AddCheck(name, condition, check.IsNoInherit, check.Position);
                break;
        }
    }

    private void AddCheck(string name, string condition, bool isNoInherit, int position)
    {
        int known = _checks.FindIndex(other => other.Name == name);
        if (known < 0)
        {
            _checks.Add(new TableCheckConstraint(_nextPartId++, name, condition) { IsNoInherit = isNoInherit });
            return;
        }

        Table table = SoFar with { Catalog = _context.Catalog };
        if (!_checks[known].IsInherited
            || PartitionSteps.Normalize(table, condition) != PartitionSteps.Normalize(table, _checks[known].Condition))
        {
            throw new SqlException(SqlState.DuplicateObject, $"constraint \"{name}\" for relation \"{_table}\" already exists", position);
        }

        _checks[known] = isNoInherit ? throw InheritanceRunner.Conflict(name, _table) : _checks[known] with { IsInherited = false };
        _context.Notice($"merging constraint \"{name}\" with inherited definition");
    }

    /// <summary>
    /// Returns the parts of PostgreSQL's default name for a CHECK constraint. They include the column if the condition reads exactly one.
    /// </summary>
    public static string[] NameOfCheck(Table table, string condition) =>
        table.Columns.Where(column => ExpressionColumns.Mentions(condition, column.Name)).ToArray() is [var only]
            && !ExpressionColumns.HasWholeRow(condition, table) ? [table.Name, only.Name, "check"] : [table.Name, "check"];

    private void RequireNoPrimaryKey(int position)
    {
        if (_indexes.Exists(static index => index.IsDeclaredPrimary))
        {
            throw new SqlException(SqlState.InvalidTableDefinition, $"multiple primary keys for table \"{_table}\" are not allowed",
                position);
        }
    }

    private void AddKey(KeyConstraint key)
    {
        if (key.IsPrimary)
            RequireNoPrimaryKey(key.Position);
        int id = key is { IsPrimary: true, IsDeferrable: false } ? 0 : _nextPartId++;
        _indexes.Add(new IndexBuilder(_context).Build(SoFar, key, id));
        foreach (int ordinal in key.IsPrimary ? key.Columns.Select(SoFar.FindColumn) : [])
            _columns[ordinal] = _columns[ordinal] with { IsNotNull = true };
    }
}
