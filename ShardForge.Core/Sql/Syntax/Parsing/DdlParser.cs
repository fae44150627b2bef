using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses CREATE and DROP statements.</summary>
internal sealed class DdlParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    private static readonly string[] s_likeParts =
        ["comments", "compression", "constraints", "defaults", "generated", "identity", "indexes", "statistics", "storage"];

    private static readonly string[] s_unsupported =
    [
        "access", "aggregate", "cast", "collation", "constraint", "conversion", "default", "domain", "event", "foreign", "function",
        "language", "operator", "policy", "procedure", "rule", "server", "statistics", "subscription", "tablespace", "text",
        "transform", "trigger", "trusted", "view",
    ];

    public Statement ParseCreate()
    {
        int position = _tokens.Expect("create");
        bool isReplaced = false;
        if (_tokens.Is("or", "replace"))
        {
            _tokens.Expect("or", "replace");
            isReplaced = true;
        }

        TablePersistence persistence = ParsePersistence();
        if (_tokens.IsAny("view", "recursive"))
            return ParseView(position, isReplaced, persistence == TablePersistence.Temporary);
        if (persistence == TablePersistence.Permanent && _tokens.IsAny("function", "procedure"))
            return _grammar.Routines.ParseCreate(position, isReplaced);
        if (persistence == TablePersistence.Permanent && _tokens.IsAny("language", "procedural", "trusted"))
            return ParseLanguage(position, isReplaced);
        if (persistence == TablePersistence.Permanent && _tokens.IsAny("aggregate", "operator", "cast"))
            return new DerivedRoutineParser(_grammar).ParseCreate(position, isReplaced);
        if (isReplaced)
            throw Unsupported("CREATE OR REPLACE");
        if (_tokens.Accept("table"))
            return ParseTable(position, persistence);
        if (_tokens.Accept("sequence"))
            return ParseSequence(position, persistence);
        if (persistence == TablePersistence.Permanent)
            return ParseOther(position);
        throw _tokens.Unexpected();
    }

    /// <summary>Parses CREATE LANGUAGE without a handler, which installs the extension of that name.</summary>
    private CreateExtension ParseLanguage(int position, bool isReplaced)
    {
        _tokens.Accept("trusted");
        _tokens.Accept("procedural");
        _tokens.Expect("language");
        string name = _tokens.Name();
        return _tokens.Is("handler") ? throw SqlException.NotSupported("CREATE LANGUAGE with a handler", position)
            : new CreateExtension(position, name, IfNotExists: isReplaced);
    }

    private Statement ParseOther(int position)
    {
        switch (_tokens.Current.Kind == TokenKind.Keyword ? _tokens.Current.Text : "")
        {
            case "unique" or "index":
                return ParseIndex(position);
            case "materialized":
                _tokens.Take();
                _tokens.Expect("view");
                return ParseTableAs(position, TablePersistence.Permanent, isMaterializedView: true);
            case "schema":
                _tokens.Take();
                return ParseSchema(position);
            case "type":
                _tokens.Take();
                return ParseType(position);
            case "text":
                return new TextSearchParser(_grammar).ParseCreate(position);
            case "event":
                return _grammar.RowRules.ParseEventTrigger(position);
            case "publication":
                return new PublicationParser(_grammar).ParseCreate(position);
            case "domain":
                _tokens.Take();
                return _grammar.Objects.ParseDomain(position);
            case "database":
                _tokens.Take();
                return new CreateDatabase(position, _tokens.Name(), new DatabaseParser(_grammar).ParseOptions());
            case "collation":
                _tokens.Take();
                return CollationParser.ParseCreate(_grammar, position);
            case "extension":
                _tokens.Take();
                return ParseExtension(position);
            case "role" or "user" or "group":
                bool isUser = _tokens.Take().Text == "user";
                DefineRole role = _grammar.Sessions.ParseRole(position, isNew: true);
                return isUser && !role.Options.Any(static each => each.Name is "login" or "nologin")
                    ? role with { Options = [new OptionItem(position, "login", null), .. role.Options] } : role;
            default:
                throw Unsupported("CREATE");
        }
    }

    private SqlException Unsupported(string verb) => _tokens.IsAny(s_unsupported)
        ? SqlException.NotSupported($"{verb} {_tokens.Current.Text.ToUpperInvariant()}", _tokens.Position)
        : _tokens.Unexpected();

    public TablePersistence ParsePersistence()
    {
        if (_tokens.Accept("unlogged"))
            return TablePersistence.Unlogged;
        if (!_tokens.Accept("local"))
            _tokens.Accept("global");
        return _tokens.Accept("temporary") || _tokens.Accept("temp") ? TablePersistence.Temporary : TablePersistence.Permanent;
    }

    // ---- tables

    private Statement ParseTable(int position, TablePersistence persistence)
    {
        // If there are no parentheses, or only bare column names in them, this is CREATE TABLE AS.
        int distance = _tokens.Is("if") ? 3 : 0;
        while (_tokens.Peek(distance + 1).Is("."))
            distance += 2;
        Token behindName = _tokens.Peek(distance + 1);
        if (behindName.Is("of"))
            throw SqlException.NotSupported("CREATE TABLE … OF a type", position);
        if (behindName.Is("partition"))
            return ParsePartition(position, persistence);
        Token behindColumn = _tokens.Peek(distance + 3);
        if (!behindName.Is("(") || (TokenReader.IsName(_tokens.Peek(distance + 2)) && (behindColumn.Is(",") || behindColumn.Is(")"))))
            return ParseTableAs(position, persistence, isMaterializedView: false);

        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        ObjectName name = _tokens.ObjectName();
        List<ColumnDefinition> columns = [];
        List<Constraint> constraints = [];
        List<LikeTable> likes = [];
        _tokens.Expect("(");
        if (!_tokens.Is(")"))
        {
            do
            {
                if (_tokens.Is("like"))
                    likes.Add(ParseLike());
                else if (_grammar.Constraints.IsTableConstraint())
                    constraints.Add(_grammar.Constraints.ParseTableConstraint());
                else
                    columns.Add(_grammar.Constraints.ParseColumn());
            }
            while (_tokens.Accept(","));
        }

        _tokens.Expect(")");
        return new CreateTable(position, name, persistence, ifNotExists)
        {
            Columns = columns,
            Constraints = constraints,
            Likes = likes,
            Inherits = _tokens.Accept("inherits") ? _tokens.ListInBrackets(_tokens.ObjectName) : [],
            PartitionBy = _grammar.Partitions.TryParseKey(),
            Options = ParseTableOptions(out OnCommitAction onCommit),
            OnCommit = onCommit,
        };
    }

    private CreateTable ParsePartition(int position, TablePersistence persistence)
    {
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        return new CreateTable(position, _tokens.ObjectName(), persistence, ifNotExists)
        {
            PartitionOf = _grammar.Partitions.ParseParent(),
            PartitionBy = _grammar.Partitions.TryParseKey(),
            Options = ParseTableOptions(out OnCommitAction onCommit),
            OnCommit = onCommit,
        };
    }

    private LikeTable ParseLike()
    {
        int position = _tokens.Expect("like");
        ObjectName name = _tokens.ObjectName();
        SortedSet<string> including = new(StringComparer.Ordinal);
        while (_tokens.IsAny("including", "excluding"))
        {
            bool isAdded = _tokens.Take().Text == "including";
            string part = _tokens.Label();
            string[] parts = part == "all" ? s_likeParts : s_likeParts.Contains(part) ? [part] : throw _tokens.Unexpected();
            if (isAdded)
                including.UnionWith(parts);
            else
                including.ExceptWith(parts);
        }

        return new LikeTable(position, name, [.. including]);
    }

    private List<OptionItem> ParseTableOptions(out OnCommitAction onCommit)
    {
        if (_tokens.Is("inherits"))
            throw SqlException.NotSupported("INHERITS", _tokens.Position);
        if (_tokens.Accept("using"))
            _grammar.TableSettings.ParseAccessMethod();
        List<OptionItem> options = _tokens.Is("with", "(") && _tokens.Accept("with") ? _grammar.Options.ParseAssigned() : [];
        if (_tokens.Is("without"))
            _tokens.Expect("without", "oids");
        onCommit = OnCommitAction.PreserveRows;
        if (_tokens.Accept("on", "commit"))
        {
            if (_tokens.Accept("drop"))
                onCommit = OnCommitAction.Drop;
            else if (_tokens.Accept("delete", "rows"))
                onCommit = OnCommitAction.DeleteRows;
            else
                _tokens.Expect("preserve", "rows");
        }

        if (_tokens.Is("tablespace"))
            _grammar.Constraints.ParseTablespace();
        return options;
    }

    private CreateTableAs ParseTableAs(int position, TablePersistence persistence, bool isMaterializedView)
    {
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        ObjectName name = _tokens.ObjectName();
        List<string> columns = _tokens.OptionalNamesInBrackets();
        List<OptionItem> options = ParseTableOptions(out OnCommitAction onCommit);
        _tokens.Expect("as");
        int start = _tokens.Current.Start;
        Statement source = _tokens.Is("execute") ? _grammar.Sessions.ParseExecute() : _grammar.Queries.Parse();
        string text = _tokens.Text[start.._tokens.EndOfPrevious];
        bool withData = true;
        if (_tokens.Accept("with"))
        {
            withData = !_tokens.Accept("no");
            _tokens.Expect("data");
        }

        return new CreateTableAs(position, name, persistence, ifNotExists, source)
        {
            Columns = columns,
            Options = options,
            OnCommit = onCommit,
            WithData = withData,
            IsMaterializedView = isMaterializedView,
            SourceText = text,
        };
    }

    // ---- indexes

    private CreateIndex ParseIndex(int position)
    {
        bool isUnique = _tokens.Accept("unique");
        _tokens.Expect("index");
        bool isConcurrent = _tokens.Accept("concurrently");
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        string? name = ifNotExists || !_tokens.Is("on") ? _tokens.Name() : null;
        _tokens.Expect("on");
        NamedTable table = _grammar.Sources.ParseRelation();
        string? method = _tokens.Accept("using") ? _tokens.Name() : null;
        CreateIndex index = new(position, name, table.Name, _tokens.ListInBrackets(ParseIndexItem))
        {
            IsOnly = table.IsOnly,
            IsUnique = isUnique,
            IsConcurrent = isConcurrent,
            IfNotExists = ifNotExists,
            Method = method,
            Include = _tokens.Accept("include") ? _tokens.NamesInBrackets() : [],
            IsNullsNotDistinct = _grammar.Constraints.ParseNullsNotDistinct(),
            Options = _tokens.Accept("with") ? _grammar.Options.ParseAssigned() : [],
        };
        if (_tokens.Is("tablespace"))
            _grammar.Constraints.ParseTablespace();
        return _tokens.Accept("where") ? index with { Where = _grammar.Expressions.Parse() } : index;
    }

    /// <summary>Parses a key column of CREATE INDEX or of an ON CONFLICT target.</summary>
    public IndexItem ParseIndexItem()
    {
        int position = _tokens.Position;
        Expression value;
        if (_tokens.Accept("("))
        {
            value = _grammar.Expressions.Parse();
            _tokens.Expect(")");
        }
        else
        {
            // Parse only a name or a call, because the next word may be an operator class.
            bool isCall = _tokens.Peek().Is("(") || _tokens.Peek().Is(".");
            value = isCall ? _grammar.Calls.ParseNameOrCall() : new ColumnReference(position, [_tokens.Name()]);
        }

        ObjectName? collation = _tokens.Accept("collate") ? _tokens.ObjectName() : null;
        ObjectName? operatorClass = TokenReader.IsName(_tokens.Current) && !_tokens.Is("nulls") ? _tokens.ObjectName() : null;
        List<OptionItem> classOptions = operatorClass is not null && _tokens.Is("(") ? _grammar.Options.ParseAssigned() : [];
        bool isDescending = _grammar.Queries.ParseDescending();
        return new IndexItem(position, value, isDescending, _grammar.Queries.ParseNullsFirst())
        {
            Collation = collation,
            OperatorClass = operatorClass,
            ClassOptions = classOptions,
        };
    }

    // ---- others

    private CreateView ParseView(int position, bool isReplaced, bool isTemporary)
    {
        bool isRecursive = _tokens.Accept("recursive");
        _tokens.Expect("view");
        ObjectName name = _tokens.ObjectName();
        List<string> columns = isRecursive ? _tokens.NamesInBrackets() : _tokens.OptionalNamesInBrackets();
        List<OptionItem> options = _tokens.Accept("with") ? _grammar.Options.ParseAssigned() : [];
        _tokens.Expect("as");
        int start = _tokens.Current.Start;
        Query query = _grammar.Queries.Parse();
        string text = _tokens.Text[start.._tokens.EndOfPrevious];
        string? check = null;
        if (_tokens.Accept("with"))
        {
            check = _tokens.Accept("local") ? "local" : "cascaded";
            if (check == "cascaded")
                _tokens.Accept("cascaded");
            _tokens.Expect("check", "option");
        }

        return new CreateView(position, name, columns, query, text)
        {
            IsReplaced = isReplaced,
            IsTemporary = isTemporary,
            IsRecursive = isRecursive,
            Options = options,
            CheckOption = check,
        };
    }

    private CreateSchema ParseSchema(int position)
    {
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        string? name = _tokens.Is("authorization") ? null : _tokens.Name();
        string? owner = name is null || _tokens.Is("authorization") ? ParseAuthorization() : null;
        List<Statement> elements = [];
        while (_tokens.IsAny("create", "grant"))
        {
            // CREATE SCHEMA cannot be nested.
            if (_tokens.Peek().Is("schema"))
                throw _tokens.Unexpected(_tokens.Peek());
            elements.Add(_tokens.Is("create") ? ParseCreate() : _grammar.Grants.Parse());
        }

        if (ifNotExists && elements.Count > 0)
            throw new SqlException(SqlState.FeatureNotSupported, "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
                elements[0].Position);
        return new CreateSchema(position, name, owner, ifNotExists, elements);
    }

    private string ParseAuthorization()
    {
        _tokens.Expect("authorization");
        return _tokens.RoleName();
    }

    private CreateSequence ParseSequence(int position, TablePersistence persistence)
    {
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        return new CreateSequence(position, _tokens.ObjectName(), persistence, ifNotExists, ParseSequenceOptions());
    }

    public List<SequenceOption> ParseSequenceOptions()
    {
        List<SequenceOption> options = [];
        while (ParseSequenceOption() is { } option)
            options.Add(option);
        return options;
    }

    public SequenceOption? ParseSequenceOption()
    {
        int position = _tokens.Position;
        if (_tokens.Accept("as"))
            return new SequenceOption(position, SequenceOptionKind.As, null) { Type = _grammar.Types.Parse() };
        if (_tokens.Accept("start"))
            return Number(SequenceOptionKind.Start, "with");
        if (_tokens.Accept("increment"))
            return Number(SequenceOptionKind.Increment, "by");
        if (_tokens.Accept("minvalue"))
            return Number(SequenceOptionKind.MinValue, null);
        if (_tokens.Accept("maxvalue"))
            return Number(SequenceOptionKind.MaxValue, null);
        if (_tokens.Accept("cache"))
            return Number(SequenceOptionKind.Cache, null);
        if (_tokens.Accept("cycle"))
            return new SequenceOption(position, SequenceOptionKind.Cycle, null);
        if (_tokens.Accept("restart"))
        {
            bool hasValue = _tokens.Accept("with") || _tokens.IsAny("-", "+") || _tokens.Current.Kind == TokenKind.Integer;
            return new SequenceOption(position, SequenceOptionKind.Restart, hasValue ? _tokens.SignedInteger() : null);
        }

        if (_tokens.Accept("owned", "by"))
        {
            bool isNone = _tokens.Accept("none");
            return new SequenceOption(position, SequenceOptionKind.OwnedBy, null) { Object = isNone ? null : _tokens.ObjectName() };
        }

        if (_tokens.Accept("sequence", "name"))
            return new SequenceOption(position, SequenceOptionKind.SequenceName, null) { Object = _tokens.ObjectName() };
        if (_tokens.Accept("no", "minvalue"))
            return new SequenceOption(position, SequenceOptionKind.MinValue, null);
        if (_tokens.Accept("no", "maxvalue"))
            return new SequenceOption(position, SequenceOptionKind.MaxValue, null);
        return _tokens.Accept("no", "cycle") ? new SequenceOption(position, SequenceOptionKind.NoCycle, null) : null;

        SequenceOption Number(SequenceOptionKind kind, string? filler)
        {
            if (filler is not null)
                _tokens.Accept(filler);
            return new SequenceOption(position, kind, _tokens.SignedInteger());
        }
    }

    private Statement ParseType(int position)
    {
        ObjectName name = _tokens.ObjectName();
        if (_tokens.Is("as", "(") && _tokens.Accept("as"))
            return _grammar.Objects.ParseComposite(position, name);
        if (_tokens.Accept("as", "range"))
            return _grammar.Objects.ParseRange(position, name);
        if (!_tokens.Is("as", "enum"))
            throw SqlException.NotSupported("CREATE TYPE of a base type", position);
        _tokens.Expect("as", "enum");
        _tokens.Expect("(");
        List<string> labels = _tokens.Is(")") ? [] : _tokens.List(_tokens.String);
        _tokens.Expect(")");
        return new CreateEnum(position, name, labels);
    }

    private CreateExtension ParseExtension(int position)
    {
        bool ifNotExists = _grammar.Options.AcceptIfNotExists();
        CreateExtension extension = new(position, _tokens.Name(), ifNotExists);
        _tokens.Accept("with");

        while (_tokens.IsAny("schema", "version", "cascade"))
        {
            extension = _tokens.Accept("cascade") ? extension with { IsCascade = true } : _tokens.Take().Is("schema")
                ? extension with { Schema = _tokens.Name() } : extension with { Version = _grammar.Options.ParseValue() };
        }

        return extension;
    }

    // ---- DROP

    public Drop ParseDrop()
    {
        int position = _tokens.Expect("drop");
        ObjectKind kind = ParseKind() ?? throw Unsupported("DROP");
        bool isConcurrent = kind == ObjectKind.Index && _tokens.Accept("concurrently");
        bool ifExists = _grammar.Options.AcceptIfExists();
        List<ObjectName> names = _tokens.List(() => _grammar.Routines.ParseNameOf(kind));
        if (kind == ObjectKind.Database && (_tokens.Is("with") || _tokens.Is("(")))
        {
            _tokens.Accept("with");
            _tokens.ListInBrackets(() => _tokens.Expect("force"));
            return new Drop(position, kind, names, ifExists, IsCascade: false) { IsForced = true };
        }

        return new Drop(position, kind, names, ifExists, _grammar.Options.AcceptCascade()) { IsConcurrent = isConcurrent };
    }

    /// <summary>Parses an object type such as TABLE. Returns null and consumes nothing if the next word is not a supported type.</summary>
    public ObjectKind? ParseKind()
    {
        if (_tokens.Is("text", "search"))
            return new TextSearchParser(_grammar).ParseKind();
        if (_tokens.Accept("materialized", "view"))
            return ObjectKind.MaterializedView;
        if (_tokens.Accept("event", "trigger"))
            return ObjectKind.EventTrigger;
        ObjectKind? kind = _tokens.Current.Kind != TokenKind.Keyword ? null : _tokens.Current.Text switch
        {
            "table" => ObjectKind.Table,
            "index" => ObjectKind.Index,
            "view" => ObjectKind.View,
            "sequence" => ObjectKind.Sequence,
            "schema" => ObjectKind.Schema,
            "type" => ObjectKind.Type,
            "domain" => ObjectKind.Domain,
            "database" => ObjectKind.Database,
            "role" or "user" or "group" => ObjectKind.Role,
            "extension" => ObjectKind.Extension,
            "collation" => ObjectKind.Collation,
            "function" => ObjectKind.Function,
            "procedure" => ObjectKind.Procedure,
            "routine" => ObjectKind.Routine,
            "aggregate" => ObjectKind.Aggregate,
            "operator" => ObjectKind.Operator,
            "cast" => ObjectKind.Cast,
            "publication" => ObjectKind.Publication,
            _ => null,
        };
        if (kind is not null)
            _tokens.Take();
        return kind;
    }
}
