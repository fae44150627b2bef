using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses ALTER statements and REINDEX.</summary>
internal sealed class AlterParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    public Statement Parse()
    {
        int position = _tokens.Expect("alter");
        if (_tokens.Accept("default", "privileges"))
            return _grammar.Grants.ParseDefaults(position);
        if (_tokens.Is("group") && (_tokens.Peek(2).Is("add") || _tokens.Peek(2).Is("drop")))
            return ParseGroupMembers(position);
        ObjectKind kind = _grammar.Definitions.ParseKind() ?? throw Unsupported();
        if (kind == ObjectKind.Database)
            return new DatabaseParser(_grammar).ParseAlter(position);
        if (kind == ObjectKind.Role)
            return (Statement?)new DatabaseParser(_grammar).TryParseOfRole(position) ?? _grammar.Sessions.ParseRole(position, isNew: false);
        bool ifExists = _grammar.Options.AcceptIfExists();
        NamedTable target = kind == ObjectKind.Table
            ? _grammar.Sources.ParseRelation()
            : new NamedTable(_tokens.Position, _grammar.Routines.ParseNameOf(kind));
        ObjectName name = target.Name;
        if (_grammar.Objects.TryParseActions(kind) is { } own)
            return new Alter(position, kind, name, ifExists, own);
        if (kind == ObjectKind.EventTrigger && _tokens.IsAny("enable", "disable"))
        {
            TriggerMode mode = _grammar.RowRules.ParseMode(_tokens.Take().Is("enable"));
            return new Alter(position, kind, name, ifExists, [new SetTriggerMode(position, mode, Name: null, IsAll: false)]);
        }

        if (kind == ObjectKind.Extension && _tokens.Accept("update"))
        {
            string? version = _tokens.Accept("to") ? _grammar.Options.ParseValue() : null;
            return new Alter(position, kind, name, ifExists, [new UpdateExtension(position, version)]);
        }

        if (_grammar.Partitions.TryParseAction(kind) is { } ofPartition)
        {
            return ofPartition is SetParent && _tokens.Is(",") ? throw SqlException.NotSupported("INHERIT beside other actions", position)
                : new Alter(position, kind, name, ifExists, [ofPartition]);
        }

        if (kind == ObjectKind.Type && _tokens.Accept("rename", "value"))
            return ParseRenameLabel(position, name);
        if (_tokens.Is("rename"))
            return new Alter(position, kind, name, ifExists, [ParseRename(kind)]) { IsOnly = target.IsOnly };
        if (kind == ObjectKind.Type && _tokens.Is("add"))
            return ParseAddLabel(position, name);
        if (kind == ObjectKind.Sequence && _grammar.Definitions.ParseSequenceOptions() is { Count: > 0 } options)
            return new AlterSequence(position, name, ifExists, options);
        if (kind == ObjectKind.Sequence && (_tokens.Is("set", "logged") || _tokens.Is("set", "unlogged")) && _tokens.Accept("set"))
            return new AlterSequence(position, name, ifExists, []) { IsUnlogged = _tokens.Take().Is("unlogged") };
        List<AlterAction> actions = kind is ObjectKind.Table or ObjectKind.View or ObjectKind.MaterializedView or ObjectKind.Index
            ? _tokens.List(ParseTableAction)
            : [ParseCommonAction() ?? throw Unsupported()];
        return new Alter(position, kind, name, ifExists, actions) { IsOnly = target.IsOnly };
    }

    private Grant ParseGroupMembers(int position)
    {
        _tokens.Expect("group");
        (string group, bool drops) = (_tokens.RoleName(), _tokens.Take().Is("drop"));
        _tokens.Expect("user");
        return new Grant(position, drops, [group], Kind: null, [], _tokens.List(() => _tokens.RoleName())) { IsAlterGroup = true };
    }

    public Reindex ParseReindex()
    {
        int position = _tokens.Expect("reindex");
        List<OptionItem> options = _tokens.Is("(") ? _grammar.Options.ParseListed() : [];
        if (_tokens.Is("system") || options.Exists(static option => option.Name is not ("verbose" or "concurrently")))
            throw SqlException.NotSupported("REINDEX with this option, or of the system catalogs,", position);
        ObjectKind kind = _tokens.Accept("index") ? ObjectKind.Index : _tokens.Accept("table") ? ObjectKind.Table
            : _tokens.Accept("schema") ? ObjectKind.Schema : _tokens.Accept("database") ? ObjectKind.Database : throw _tokens.Unexpected();
        bool isConcurrent = _tokens.Accept("concurrently")
            || options.Exists(static option => option is { Name: "concurrently", Value: not ("false" or "off" or "0") });
        bool hasName = kind != ObjectKind.Database || TokenReader.IsName(_tokens.Current);
        return new Reindex(position, kind, hasName ? _tokens.ObjectName() : null, isConcurrent);
    }

    private SqlException Unsupported() => _tokens.Current.Kind == TokenKind.Keyword
        ? SqlException.NotSupported($"ALTER … {_tokens.Current.Text.ToUpperInvariant()}", _tokens.Position)
        : _tokens.Unexpected();

    private RenameEnumLabel ParseRenameLabel(int position, ObjectName type)
    {
        string label = _tokens.String();
        _tokens.Expect("to");
        return new RenameEnumLabel(position, type, label, _tokens.String());
    }

    private AlterAction ParseRename(ObjectKind kind)
    {
        int position = _tokens.Expect("rename");
        if (_tokens.Accept("to"))
            return new RenameTo(position, _tokens.Name());
        if (kind == ObjectKind.Table && _tokens.Accept("constraint"))
        {
            string constraint = _tokens.Name();
            _tokens.Expect("to");
            return new RenameConstraint(position, constraint, _tokens.Name());
        }

        if (kind is not (ObjectKind.Table or ObjectKind.View or ObjectKind.MaterializedView))
            throw _tokens.Unexpected();
        _tokens.Accept("column");
        string column = _tokens.Name();
        _tokens.Expect("to");
        return new RenameColumn(position, column, _tokens.Name());
    }

    private AddEnumLabel ParseAddLabel(int position, ObjectName type)
    {
        _tokens.Expect("add", "value");
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        string label = _tokens.String();
        bool isBefore = _tokens.Accept("before");
        string? neighbour = isBefore || _tokens.Accept("after") ? _tokens.String() : null;
        return new AddEnumLabel(position, type, label, ifNotExists, neighbour, isBefore);
    }

    /// <summary>Parses OWNER TO or SET SCHEMA, which apply to all kinds of objects. Returns null for any other action.</summary>
    private AlterAction? ParseCommonAction()
    {
        int position = _tokens.Position;
        if (_tokens.Accept("owner", "to"))
            return new SetOwner(position, _tokens.RoleName());
        return _tokens.Accept("set", "schema") ? new SetSchema(position, _tokens.Name()) : null;
    }

    private AlterAction ParseTableAction()
    {
        int position = _tokens.Position;
        if ((ParseCommonAction() ?? _grammar.TableSettings.TryParseAction(position) ?? _grammar.RowRules.TryParseAction()) is { } common)
            return common;
        if (_tokens.Accept("add"))
            return ParseAdd(position);
        if (_tokens.Accept("drop"))
            return ParseDrop(position);
        if (_tokens.Accept("alter", "constraint"))
            return ParseAlterConstraint(position);
        if (_tokens.Accept("alter"))
            return ParseColumnAction(position);
        if (_tokens.Accept("validate", "constraint"))
            return new ValidateConstraint(position, _tokens.Name());
        if (_tokens.Is("set", "(") || _tokens.Is("reset", "("))
            return ParseOptions(position);
        if (_tokens.Accept("set", "logged"))
            return new SetPersistence(position, TablePersistence.Permanent);
        if (_tokens.Accept("set", "unlogged"))
            return new SetPersistence(position, TablePersistence.Unlogged);
        throw Unsupported();
    }

    private SetOptions ParseOptions(int position) => _tokens.Take().Text == "set"
        ? new SetOptions(position, _grammar.Options.ParseAssigned().ConvertAll(static item => item with { Value = item.Value ?? "true" }))
        : new SetOptions(position, _tokens.ListInBrackets(() => new OptionItem(_tokens.Position, _tokens.Label(), null)));

    private AlterAction ParseAdd(int position)
    {
        if (_grammar.Constraints.IsTableConstraint())
            return new AddConstraint(position, _grammar.Constraints.ParseTableConstraint());
        _tokens.Accept("column");
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        return new AddColumn(position, _grammar.Constraints.ParseColumn(), ifNotExists);
    }

    private AlterAction ParseDrop(int position)
    {
        if (_tokens.Accept("constraint"))
        {
            bool mayBeMissing = _grammar.Options.AcceptIfExists();
            return new DropConstraint(position, _tokens.Name(), mayBeMissing, _grammar.Options.AcceptCascade());
        }

        _tokens.Accept("column");
        bool ifExists = _grammar.Options.AcceptIfExists();
        return new DropColumn(position, _tokens.Name(), ifExists, _grammar.Options.AcceptCascade());
    }

    private AlterConstraint ParseAlterConstraint(int position)
    {
        string name = _tokens.Name();
        bool isDeferrable = _tokens.Accept("deferrable");
        bool isFixed = !isDeferrable && _tokens.Accept("not", "deferrable");
        bool isDeferred = _tokens.Accept("initially", "deferred");
        if (isDeferred && isFixed)
            throw ConstraintParser.NotDeferrable(position);
        if (!isDeferred)
            _tokens.Accept("initially", "immediate");
        return new AlterConstraint(position, name, isDeferrable || isDeferred, isDeferred);
    }

    // ---- one column

    private AlterAction ParseColumnAction(int position)
    {
        _tokens.Accept("column");
        if (_tokens.Current.Kind == TokenKind.Integer)
        {
            string number = _tokens.Take().Text;
            _tokens.Expect("set", "statistics");
            return new SetIndexStatistics(position, number, new OptionItem(_tokens.Position, "statistics", _grammar.Options.ParseValue()));
        }

        string column = _tokens.Name();
        if (_tokens.Accept("drop"))
            return ParseDropOfColumn(position, column);
        if (_tokens.Accept("add"))
        {
            _tokens.Expect("generated");
            bool isAlways = _grammar.Constraints.ParseAlways();
            _tokens.Expect("as");
            return new AddIdentity(position, column, _grammar.Constraints.ParseIdentity(position, null, isAlways));
        }

        if (_tokens.Accept("set", "data"))
            return ParseType(position, column);
        if (_tokens.Is("type"))
            return ParseType(position, column);
        if (_tokens.Accept("set", "default"))
            return new SetColumnDefault(position, column, _grammar.Expressions.Parse());
        if (_tokens.Accept("set", "expression"))
        {
            _tokens.Expect("as", "(");
            SetExpression set = new(position, column, _grammar.Expressions.Parse());
            _tokens.Expect(")");
            return set;
        }

        if (_tokens.Is("set", "not"))
        {
            _tokens.Take();
            _tokens.Expect("not", "null");
            return new SetColumnNullable(position, column, IsNullable: false);
        }

        if (_tokens.Is("set", "statistics") || _tokens.Is("set", "storage") || _tokens.Is("set", "compression"))
        {
            _tokens.Take();
            Token option = _tokens.Take();
            return new SetColumnSetting(position, column, new OptionItem(option.Position, option.Text, _grammar.Options.ParseValue()));
        }

        if (_tokens.Is("set", "(") || _tokens.Is("reset", "("))
            return new SetColumnOption(position, column, ParseOptions(position).Options);
        return ParseSetIdentity(position, column);
    }

    private AlterAction ParseDropOfColumn(int position, string column)
    {
        if (_tokens.Accept("default"))
            return new SetColumnDefault(position, column, null);
        if (_tokens.Accept("not", "null"))
            return new SetColumnNullable(position, column, IsNullable: true);
        if (_tokens.Accept("identity"))
            return new DropIdentity(position, column, _grammar.Options.AcceptIfExists());
        _tokens.Expect("expression");
        return new DropExpression(position, column, _grammar.Options.AcceptIfExists());
    }

    private SetColumnType ParseType(int position, string column)
    {
        _tokens.Expect("type");
        TypeReference type = _grammar.Types.Parse();
        ObjectName? collation = _tokens.Accept("collate") ? _tokens.ObjectName() : null;
        return new SetColumnType(position, column, type, collation, _tokens.Accept("using") ? _grammar.Expressions.Parse() : null);
    }

    /// <summary>Parses identity options, as in <c>set generated always set increment by 2 restart</c>.</summary>
    private SetIdentity ParseSetIdentity(int position, string column)
    {
        bool? isAlways = null;
        List<SequenceOption> options = [];
        while (_tokens.IsAny("set", "restart"))
        {
            if (_tokens.Accept("set", "generated"))
            {
                isAlways = _grammar.Constraints.ParseAlways();
                continue;
            }

            _tokens.Accept("set");
            options.Add(_grammar.Definitions.ParseSequenceOption() ?? throw _tokens.Unexpected());
        }

        return isAlways is null && options.Count == 0 ? throw _tokens.Unexpected() : new SetIdentity(position, column, isAlways, options);
    }
}
