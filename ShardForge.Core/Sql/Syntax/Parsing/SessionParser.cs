using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses statements about transactions, settings, prepared statements, cursors, notifications and roles.</summary>
internal sealed class SessionParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    private static readonly string[] s_lockModes =
    [
        "access share", "row share", "row exclusive", "share update exclusive",
        "share", "share row exclusive", "exclusive", "access exclusive",
    ];

    private static readonly string[] s_roleOptions =
    [
        "superuser", "nosuperuser", "createdb", "nocreatedb", "createrole", "nocreaterole", "inherit", "noinherit", "login", "nologin",
        "replication", "noreplication", "bypassrls", "nobypassrls",
    ];

    // ---- transactions

    public BeginTransaction ParseBegin()
    {
        Token word = _tokens.Take();
        if (word.Text == "start")
            _tokens.Expect("transaction");
        else
            AcceptTransaction();
        return new BeginTransaction(word.Position, ParseModes()) { IsStart = word.Text == "start" };
    }

    private void AcceptTransaction()
    {
        if (!_tokens.Accept("work"))
            _tokens.Accept("transaction");
    }

    private TransactionModes ParseModes()
    {
        TransactionModes modes = new(_tokens.Position, null, null, null);
        while (true)
        {
            if (_tokens.AcceptPhrase("isolation", "level"))
                modes = modes with { Isolation = ParseIsolation() };
            else if (_tokens.Accept("read"))
                modes = modes with { IsReadOnly = ParseReadOnly() };
            else if (_tokens.Accept("deferrable"))
                modes = modes with { IsDeferrable = true };
            else if (_tokens.AcceptPhrase("not", "deferrable"))
                modes = modes with { IsDeferrable = false };
            else if (_grammar.Statements.AcceptAsOf())
                modes = modes with { IsReadOnly = modes.IsReadOnly ?? true };
            else
                return modes;
            if (_tokens.Accept(",") && !_tokens.IsAny("isolation", "read", "deferrable", "not"))
                throw _tokens.Unexpected();
        }
    }

    private bool ParseReadOnly()
    {
        if (_tokens.Accept("only"))
            return true;
        _tokens.Expect("write");
        return false;
    }

    private SqlIsolationLevel ParseIsolation()
    {
        if (_tokens.Accept("serializable"))
            return SqlIsolationLevel.Serializable;
        if (_tokens.Accept("repeatable", "read"))
            return SqlIsolationLevel.RepeatableRead;
        _tokens.Expect("read");
        if (_tokens.Accept("committed"))
            return SqlIsolationLevel.ReadCommitted;
        _tokens.Expect("uncommitted");
        return SqlIsolationLevel.ReadUncommitted;
    }

    public Statement ParseCommit()
    {
        int position = _tokens.Take().Position;
        if (_tokens.Accept("prepared"))
            return ParseEndPrepared(position, commits: true);
        AcceptTransaction();
        return new Commit(position, ParseChain());
    }

    private EndPrepared ParseEndPrepared(int position, bool commits) => IsIdOfScope(_tokens.String()) ? new(position, commits)
        : throw SqlException.NotSupported(commits ? "COMMIT PREPARED" : "ROLLBACK PREPARED", position);

    // Npgsql joins the transaction's distributed identifier and the backend's process id with a slash.
    private static bool IsIdOfScope(string id) =>
        id.Split('/') is [var transaction, [_, ..] process] && Guid.TryParse(transaction, out _) && process.All(char.IsAsciiDigit);

    private bool ParseChain()
    {
        if (!_tokens.Accept("and"))
            return false;
        bool chains = !_tokens.Accept("no");
        _tokens.Expect("chain");
        return chains;
    }

    public Statement ParseRollback()
    {
        Token word = _tokens.Take();
        if (word.Text == "rollback" && _tokens.Accept("prepared"))
            return ParseEndPrepared(word.Position, commits: false);
        AcceptTransaction();
        if (word.Text != "rollback" || !_tokens.Accept("to"))
            return new Rollback(word.Position, ParseChain());
        AcceptWord("savepoint");
        return new RollbackToSavepoint(word.Position, _tokens.Name());
    }

    public Savepoint ParseSavepoint() => new(_tokens.Take().Position, _tokens.Name());

    public ReleaseSavepoint ParseRelease()
    {
        int position = _tokens.Take().Position;
        AcceptWord("savepoint");
        return new ReleaseSavepoint(position, _tokens.Name());
    }

    /// <summary>Skips an optional noise word such as SAVEPOINT, unless that word is itself the name.</summary>
    private void AcceptWord(string word)
    {
        if (TokenReader.IsName(_tokens.Peek()) || _tokens.Peek().Is("all"))
            _tokens.Accept(word);
    }

    public LockTable ParseLock()
    {
        int position = _tokens.Expect("lock");
        _tokens.Accept("table");
        List<NamedTable> tables = _tokens.List(_grammar.Sources.ParseRelation);
        string mode = "access exclusive";
        if (_tokens.Accept("in"))
        {
            List<string> words = [];
            Token first = _tokens.Current;
            while (!_tokens.Is("mode") && _tokens.Current.Kind == TokenKind.Keyword)
                words.Add(_tokens.Take().Text);
            mode = string.Join(' ', words);
            if (!s_lockModes.Contains(mode))
                throw _tokens.Unexpected(words.Count == 0 ? _tokens.Current : first);
            _tokens.Expect("mode");
        }

        return new LockTable(position, tables, mode, _tokens.Accept("nowait"));
    }

    // ---- settings

    public Statement ParseSet()
    {
        int position = _tokens.Expect("set");
        if (_tokens.Accept("constraints"))
            return ParseSetConstraints(position);
        if (_tokens.Is("session", "characteristics"))
        {
            _tokens.Take();
            _tokens.Expect("characteristics", "as");
            _tokens.Expect("transaction");
            return new SetTransaction(position, ParseModes(), OfSession: true);
        }

        bool isLocal = _tokens.Accept("local");
        if (!isLocal && !_tokens.Is("session", "authorization"))
            _tokens.Accept("session");
        if (_tokens.Accept("transaction"))
        {
            return _tokens.Accept("snapshot")
                ? new SetSnapshot(position, _tokens.String())
                : new SetTransaction(position, ParseModes(), OfSession: false);
        }

        return ParseSetVariable(position, isLocal);
    }

    public SetVariable ParseSetVariable(int position, bool isLocal)
    {
        if (_tokens.Accept("time", "zone"))
        {
            bool isDefault = _tokens.Accept("default") || _tokens.Accept("local");
            return new SetVariable(position, "timezone", isDefault ? [] : [ParseTimeZone()], isLocal);
        }

        if (_tokens.Accept("xml", "option"))
            return new SetVariable(position, "xmloption", [_tokens.Name()], isLocal);

        // These words are also names of parameters, as in SET ROLE TO app and SET schema.version = 1.
        bool isName = _tokens.Peek().Is("=") || _tokens.Peek().Is("to") || _tokens.Peek().Is(".");
        if (!isName && _tokens.Accept("names"))
        {
            List<string> encoding = _tokens.Current.Kind == TokenKind.String ? [_tokens.String()] : AcceptDefault();
            return new SetVariable(position, "client_encoding", encoding, isLocal);
        }

        if (!isName && _tokens.Accept("schema"))
            return new SetVariable(position, "search_path", [_tokens.String()], isLocal);
        if (!isName && _tokens.Accept("role"))
            return new SetVariable(position, "role", [ParseRoleOrString()], isLocal);
        if (_tokens.Accept("session", "authorization"))
            return new SetVariable(position, "session_authorization", _tokens.Accept("default") ? [] : [ParseRoleOrString()], isLocal);

        string name = ParseVariable();
        if (!_tokens.Accept("="))
            _tokens.Expect("to");
        return new SetVariable(position, name, _tokens.Accept("default") ? [] : _tokens.List(_grammar.Options.ParseValue), isLocal);
    }

    private List<string> AcceptDefault()
    {
        _tokens.Accept("default");
        return [];
    }

    private string ParseRoleOrString() => _tokens.Current.Kind == TokenKind.String ? _tokens.String() : _tokens.Name();

    /// <summary>Parses a time zone: a name, an offset in hours, or <c>interval '-08:00' hour to minute</c>.</summary>
    private string ParseTimeZone()
    {
        if (!_tokens.Accept("interval"))
            return _grammar.Options.ParseValue();
        string offset = _tokens.String();
        _grammar.Types.ParseIntervalFields(TypeReference.BuiltIn(_tokens.Position, "interval"));
        return offset.TrimStart('+', '-').All(char.IsAsciiDigit) ? offset : $"INTERVAL '{offset}'";
    }

    public string ParseVariable()
    {
        string name = _tokens.Name();
        while (_tokens.Accept("."))
            name = $"{name}.{_tokens.Name()}";
        return name;
    }

    private SetConstraints ParseSetConstraints(int position)
    {
        List<ObjectName> names = _tokens.Accept("all") ? [] : _tokens.List(_tokens.ObjectName);
        bool areDeferred = _tokens.Accept("deferred");
        if (!areDeferred)
            _tokens.Expect("immediate");
        return new SetConstraints(position, names, areDeferred);
    }

    public ResetVariable ParseReset() => new(_tokens.Take().Position, ParseVariableOrAll());

    public ShowVariable ParseShow() => new(_tokens.Take().Position, ParseVariableOrAll());

    private string? ParseVariableOrAll()
    {
        if (_tokens.Accept("all"))
            return null;
        if (_tokens.Accept("time", "zone"))
            return "timezone";
        if (_tokens.Accept("session", "authorization"))
            return "session_authorization";
        if (!_tokens.Accept("transaction"))
            return ParseVariable();
        _tokens.Expect("isolation", "level");
        return "transaction_isolation";
    }

    public Discard ParseDiscard()
    {
        int position = _tokens.Take().Position;
        Token target = _tokens.Take();
        return new Discard(position, (target.Kind == TokenKind.Keyword ? target.Text : "") switch
        {
            "all" => DiscardTarget.All,
            "plans" => DiscardTarget.Plans,
            "sequences" => DiscardTarget.Sequences,
            "temp" or "temporary" => DiscardTarget.Temporary,
            _ => throw _tokens.Unexpected(target),
        });
    }

    // ---- prepared statements and cursors

    public Statement ParsePrepare()
    {
        int position = _tokens.Take().Position;
        if (_tokens.Peek().Kind == TokenKind.String && _tokens.Accept("transaction"))
            return new PrepareTransaction(position, IsIdOfScope(_tokens.String()));
        string name = _tokens.Name();
        List<TypeReference> types = _tokens.Is("(") ? _tokens.ListInBrackets(_grammar.Types.Parse) : [];
        _tokens.Expect("as");
        (int start, int first) = (_tokens.Current.Start, _tokens.Index);
        Statement statement = _grammar.Statements.ParsePreparable();
        return new Prepare(position, name, types, new ParsedStatement(statement, _tokens.Text[start.._tokens.EndOfPrevious])
        {
            ParameterCount = _tokens.HighestParameterSince(first),
        });
    }

    public Execute ParseExecute()
    {
        int position = _tokens.Take().Position;
        return new Execute(position, _tokens.Name(), _tokens.Is("(") ? _tokens.ListInBrackets(_grammar.Expressions.Parse) : []);
    }

    public Deallocate ParseDeallocate()
    {
        int position = _tokens.Take().Position;
        AcceptWord("prepare");
        return new Deallocate(position, _tokens.Accept("all") ? null : _tokens.Name());
    }

    public DeclareCursor ParseDeclare()
    {
        int position = _tokens.Take().Position;
        string name = _tokens.Name();
        bool isBinary = false;
        bool? canScroll = null;
        while (!_tokens.Accept("cursor"))
        {
            if (_tokens.Accept("binary"))
                isBinary = true;
            else if (_tokens.AcceptPhrase("no", "scroll"))
                canScroll = false;
            else if (_tokens.Accept("scroll"))
                canScroll = true;
            else if (!_tokens.Accept("insensitive") && !_tokens.Accept("asensitive"))
                throw _tokens.Unexpected();
        }

        bool isHeld = _tokens.AcceptPhrase("with", "hold");
        if (!isHeld)
            _tokens.Accept("without", "hold");
        _tokens.Expect("for");
        return new DeclareCursor(position, name, _grammar.Queries.Parse()) { IsBinary = isBinary, CanScroll = canScroll, IsHeld = isHeld };
    }

    public Fetch ParseFetch()
    {
        Token word = _tokens.Take();
        FetchDirection direction = FetchDirection.Forward;
        long? count = 1;
        if (_tokens.Current.Kind == TokenKind.Keyword && !IsCursorName())
        {
            Token step = _tokens.Take();
            string how = step.Text;
            direction = how switch
            {
                "prior" or "backward" => FetchDirection.Backward,
                "first" or "last" or "absolute" => FetchDirection.Absolute,
                "relative" => FetchDirection.Relative,
                "next" or "forward" or "all" => FetchDirection.Forward,
                _ => throw _tokens.Unexpected(step),
            };
            count = how switch
            {
                "all" => null,
                "last" => -1,
                "absolute" or "relative" => _tokens.SignedInteger(),
                "forward" or "backward" => ParseCount(),
                _ => 1,
            };
        }
        else if (_tokens.Current.Kind == TokenKind.Integer || _tokens.IsAny("-", "+"))
        {
            count = _tokens.SignedInteger();
        }

        if (!_tokens.Accept("from"))
            _tokens.Accept("in");
        return new Fetch(word.Position, _tokens.Name(), direction, count, IsMove: word.Text == "move");
    }

    /// <summary>
    /// Returns whether the keyword here is not a direction. A cursor may be called <c>next</c>, in which case the statement ends after it.
    /// </summary>
    private bool IsCursorName() => _tokens.IsAny("from", "in") || _tokens.Peek().Kind == TokenKind.End || _tokens.Peek().Is(";");

    private long? ParseCount()
    {
        if (_tokens.Accept("all"))
            return null;
        return _tokens.Current.Kind == TokenKind.Integer || _tokens.IsAny("-", "+") ? _tokens.SignedInteger() : 1;
    }

    public CloseCursor ParseClose() => new(_tokens.Take().Position, _tokens.Accept("all") ? null : _tokens.Name());

    // ---- channels

    public Notify ParseNotify()
    {
        int position = _tokens.Take().Position;
        return new Notify(position, _tokens.Name(), _tokens.Accept(",") ? _tokens.String() : null);
    }

    public Listen ParseListen() => new(_tokens.Take().Position, _tokens.Name());

    public Unlisten ParseUnlisten() => new(_tokens.Take().Position, _tokens.Accept("*") ? null : _tokens.Name());

    // ---- roles

    public DefineRole ParseRole(int position, bool isNew)
    {
        string name = _tokens.RoleName();
        _tokens.Accept("with");
        List<OptionItem> options = [];
        while (_tokens.Current.Kind is TokenKind.Identifier or TokenKind.Keyword)
        {
            Token option = _tokens.Take();
            options.Add(option.Text switch
            {
                "encrypted" => new OptionItem(option.Position, "password", ParsePassword()),
                "password" => new OptionItem(option.Position, "password", _tokens.Accept("null") ? null : _tokens.String()),
                "connection" => new OptionItem(option.Position, "connection_limit", ParseLimit()),
                "valid" => new OptionItem(option.Position, "valid_until", ParseUntil()),
                "in" or "role" or "admin" or "user" when isNew => ParseMembership(option),
                "rename" when !isNew && _tokens.Accept("to") => new OptionItem(option.Position, "rename", _tokens.Name()),
                "rename" or "set" or "reset" or "add" or "drop" or "in" or "role" or "admin" or "user" =>
                    throw SqlException.NotSupported($"{option.Text.ToUpperInvariant()} of a role", option.Position),
                _ when s_roleOptions.Contains(option.Text) => new OptionItem(option.Position, option.Text, null),
                _ => throw new SqlException(SqlState.SyntaxError, $"unrecognized role option \"{option.Text}\"", option.Position),
            });
        }

        return new DefineRole(position, name, isNew, options);
    }

    private string ParsePassword()
    {
        _tokens.Expect("password");
        return _tokens.String();
    }

    private string ParseLimit()
    {
        _tokens.Expect("limit");
        return _grammar.Options.ParseValue();
    }

    private string ParseUntil()
    {
        _tokens.Expect("until");
        return _tokens.String();
    }

    private OptionItem ParseMembership(Token word)
    {
        if (word.Is("in") && !_tokens.Accept("group"))
            _tokens.Expect("role");
        return new OptionItem(word.Position, word.Is("user") ? "role" : word.Text, null) { Values = _tokens.List(_tokens.RoleName) };
    }
}
