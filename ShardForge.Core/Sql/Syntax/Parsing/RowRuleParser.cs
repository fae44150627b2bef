using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses the statements and ALTER TABLE actions about triggers, rules and row-level security.</summary>
internal sealed class RowRuleParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Whether the CREATE, ALTER or DROP statement that begins here is about a trigger, a rule or a policy.</summary>
    public static bool IsNext(TokenReader tokens)
    {
        int at = tokens.Is("create", "or") ? 3 : 1;
        return tokens.Peek(at).Is("trigger") || tokens.Peek(at).Is("rule") || tokens.Peek().Is("policy")
            || (tokens.Is("create") && tokens.Peek(at).Is("constraint"));
    }

    public RowRuleStatement Parse()
    {
        Token verb = _tokens.Take();
        if (verb.Is("create") && !_tokens.Is("policy"))
            return _tokens.Is("rule") || (_tokens.Is("or") && _tokens.Peek(2).Is("rule"))
                ? ParseRule(verb.Position) : ParseTrigger(verb.Position);
        ObjectKind kind = Enum.Parse<ObjectKind>(_tokens.Take().Text, ignoreCase: true);
        bool ifExists = verb.Is("drop") && grammar.Options.AcceptIfExists();
        string name = _tokens.Name();
        _tokens.Expect("on");
        ObjectName table = _tokens.ObjectName();
        if (verb.Is("drop"))
        {
            grammar.Options.AcceptCascade();
            return new DropRowRule(verb.Position, kind, name, table, ifExists);
        }

        if (verb.Is("alter") && _tokens.AcceptPhrase("rename", "to"))
            return new RenameRowRule(verb.Position, kind, name, table, _tokens.Name());
        return kind == ObjectKind.Policy ? ParsePolicy(new DefinePolicy(verb.Position, name, table, verb.Is("create")))
            : throw (_tokens.IsAny("depends", "no") ? SqlException.NotSupported("DEPENDS ON EXTENSION") : _tokens.Unexpected());
    }

    /// <summary>Parses an action of ALTER TABLE. Returns null and consumes nothing if it is about something else.</summary>
    public AlterAction? TryParseAction()
    {
        int position = _tokens.Position;
        if (!_tokens.IsAny("enable", "disable", "force") && !_tokens.Is("no", "force"))
            return null;
        bool isOn = !_tokens.Accept("no") && !_tokens.Is("disable"), isForce = _tokens.Take().Is("force");
        if (isForce || _tokens.Is("row"))
        {
            _tokens.Expect("row", "level");
            _tokens.Expect("security");
            return new SetRowSecurity(position, isForce, isOn);
        }

        TriggerMode mode = ParseMode(isOn);
        if (_tokens.Accept("rule"))
            return new SetRuleMode(position, mode, _tokens.Name());
        _tokens.Expect("trigger");
        return mode is TriggerMode.Origin or TriggerMode.Disabled && _tokens.IsAny("all", "user")
            ? new SetTriggerMode(position, mode, Name: null, _tokens.Take().Is("all"))
            : new SetTriggerMode(position, mode, _tokens.Name(), IsAll: false);
    }

    /// <summary>Parses what follows ENABLE, or with false, DISABLE.</summary>
    public TriggerMode ParseMode(bool isOn) => !isOn ? TriggerMode.Disabled
        : _tokens.Accept("always") ? TriggerMode.Always : _tokens.Accept("replica") ? TriggerMode.Replica : TriggerMode.Origin;

    public CreateEventTrigger ParseEventTrigger(int position)
    {
        _tokens.Expect("event", "trigger");
        string name = _tokens.Name();
        _tokens.Expect("on");
        string occasion = _tokens.Label();
        List<OptionItem> filters = [];
        for (bool hasMore = _tokens.Accept("when"); hasMore; hasMore = _tokens.Accept("and"))
        {
            OptionItem filter = new(_tokens.Position, _tokens.Name(), Value: null);
            _tokens.Expect("in");
            filters.Add(filter with { Values = _tokens.ListInBrackets(_tokens.String) });
        }

        ObjectName function = ParseFunctionName();
        _tokens.Expect("(", ")");
        return new CreateEventTrigger(position, name, occasion, filters, function);
    }

    private ObjectName ParseFunctionName()
    {
        _tokens.Expect("execute");
        if (!_tokens.Accept("function"))
            _tokens.Expect("procedure");
        return _tokens.QualifiedName(_tokens.Position, _tokens.Label());
    }

    private CreateRule ParseRule(int position)
    {
        bool isReplaced = _tokens.AcceptPhrase("or", "replace");
        _tokens.Expect("rule");
        string name = _tokens.Name();
        _tokens.Expect("as", "on");
        TriggerType operation = _tokens.Accept("select") ? TriggerType.None : _tokens.IsAny("insert", "update", "delete")
            ? Enum.Parse<TriggerType>(_tokens.Take().Text, ignoreCase: true) : throw _tokens.Unexpected();
        _tokens.Expect("to");
        ObjectName table = _tokens.ObjectName();
        string? condition = _tokens.Accept("where") ? ParseText() : null;
        _tokens.Expect("do");
        bool isInstead = !_tokens.Accept("also") && _tokens.Accept("instead");
        List<string> actions = [];
        if (_tokens.Accept("("))
        {
            do
            {
                if (!_tokens.IsAny(";", ")"))
                    actions.Add(ParseRuleAction());
            }
            while (_tokens.Accept(";"));
            _tokens.Expect(")");
        }
        else if (!_tokens.Accept("nothing"))
        {
            actions.Add(ParseRuleAction());
        }

        return new CreateRule(position, name, table, operation, isReplaced)
        {
            Condition = condition,
            IsInstead = isInstead,
            Actions = actions,
        };
    }

    private string ParseRuleAction()
    {
        Token first = _tokens.Current;
        Statement action = first.Is("notify") ? grammar.Sessions.ParseNotify() : grammar.Statements.ParsePreparable();
        return action is Merge ? throw _tokens.Unexpected(first) : _tokens.Text[first.Start.._tokens.EndOfPrevious];
    }

    private CreateTrigger ParseTrigger(int position)
    {
        bool isReplaced = _tokens.AcceptPhrase("or", "replace"), isConstraint = _tokens.Accept("constraint");
        _tokens.Expect("trigger");
        string name = _tokens.Name();
        TriggerType type = _tokens.Accept("after") ? TriggerType.None : isConstraint ? throw _tokens.Unexpected()
            : _tokens.Accept("before") ? TriggerType.Before
            : _tokens.AcceptPhrase("instead", "of") ? TriggerType.InsteadOf : throw _tokens.Unexpected();
        type |= ParseEvents(out List<string> columns);
        _tokens.Expect("on");
        CreateTrigger create = new(position, name, _tokens.ObjectName(), type, Function: null!) { Columns = columns };
        create = isConstraint ? ParseConstraint(create) : create with { Transitions = ParseTransitions() };
        if (isConstraint ? _tokens.Expect("for") > 0 : _tokens.Accept("for"))
        {
            _tokens.Accept("each");
            if (isConstraint || !_tokens.Accept("statement"))
            {
                _tokens.Expect("row");
                type |= TriggerType.Row;
            }
        }

        string? condition = _tokens.Accept("when") ? ParseCondition() : null;
        ObjectName function = ParseFunctionName();
        List<string> arguments = _tokens.Accept("(", ")") ? [] : _tokens.ListInBrackets(ParseArgument);
        return isReplaced && isConstraint ? throw SqlException.NotSupported("CREATE OR REPLACE CONSTRAINT TRIGGER")
            : create with { Type = type, Function = function, IsReplaced = isReplaced, Condition = condition, Arguments = arguments };
    }

    private TriggerType ParseEvents(out List<string> columns)
    {
        TriggerType events = TriggerType.None;
        columns = [];
        do
        {
            TriggerType one = _tokens.Accept("insert") ? TriggerType.Insert : _tokens.Accept("delete") ? TriggerType.Delete
                : _tokens.Accept("update") ? TriggerType.Update
                : _tokens.Accept("truncate") ? TriggerType.Truncate : throw _tokens.Unexpected();
            if (one == TriggerType.Update && _tokens.Accept("of"))
                columns = _tokens.List(_tokens.Name);
            events |= (events & one) == TriggerType.None ? one
                : throw new SqlException(SqlState.SyntaxError, "duplicate trigger events specified", _tokens.Position);
        }
        while (_tokens.Accept("or"));
        return events;
    }

    private CreateTrigger ParseConstraint(CreateTrigger create)
    {
        ObjectName? referenced = _tokens.Accept("from") ? _tokens.ObjectName() : null;
        bool isDeferrable = false, isFixed = false, isDeferred = false;
        while (_tokens.IsAny("deferrable", "not", "initially"))
        {
            isDeferrable |= _tokens.Accept("deferrable");
            isFixed |= _tokens.AcceptPhrase("not", "deferrable");
            isDeferred |= _tokens.Accept("initially", "deferred");
            _tokens.AcceptPhrase("initially", _tokens.Peek().Is("deferred") ? "deferred" : "immediate");
        }

        return isFixed && (isDeferred || isDeferrable) ? throw ConstraintParser.NotDeferrable(create.Position) : create with
        {
            IsConstraint = true,
            Referenced = referenced,
            IsDeferrable = isDeferrable || isDeferred,
            IsInitiallyDeferred = isDeferred,
        };
    }

    private List<(bool IsNew, string Name)> ParseTransitions()
    {
        List<(bool, string)> transitions = [];
        for (bool hasMore = _tokens.Accept("referencing"); hasMore; hasMore = _tokens.IsAny("old", "new"))
        {
            bool isNew = _tokens.IsAny("old", "new") ? _tokens.Take().Is("new") : throw _tokens.Unexpected();
            if (_tokens.Is("row"))
                throw SqlException.NotSupported("ROW variable naming in the REFERENCING clause");
            _tokens.Expect("table");
            _tokens.Accept("as");
            transitions.Add((isNew, _tokens.Name()));
        }

        return transitions;
    }

    private string ParseArgument() => _tokens.Current.Kind switch
    {
        TokenKind.Integer => _tokens.Take().Text.TrimStart('0') is [_, ..] digits ? digits : "0",
        TokenKind.Decimal or TokenKind.String => _tokens.Take().Text,
        _ => _tokens.Label(),
    };

    private DefinePolicy ParsePolicy(DefinePolicy policy)
    {
        if (policy.IsNew && _tokens.Accept("as"))
        {
            int position = _tokens.Position;
            string kind = _tokens.Name();
            policy = kind is "permissive" or "restrictive" ? policy with { IsRestrictive = kind == "restrictive" }
                : throw new SqlException(SqlState.SyntaxError, $"unrecognized row security option \"{kind}\"", position);
        }

        if (policy.IsNew && _tokens.Accept("for"))
        {
            policy = _tokens.IsAny("all", "select", "insert", "update", "delete")
                ? policy with { Command = Enum.Parse<PolicyCommand>(_tokens.Take().Text, ignoreCase: true) } : throw _tokens.Unexpected();
        }

        return policy with
        {
            Roles = _tokens.Accept("to") ? _tokens.List(_tokens.RoleName) : null,
            Using = _tokens.Accept("using") ? ParseCondition() : null,
            Check = _tokens.AcceptPhrase("with", "check") ? ParseCondition() : null,
        };
    }

    private string ParseCondition()
    {
        _tokens.Expect("(");
        string text = ParseText();
        _tokens.Expect(")");
        return text;
    }

    private string ParseText()
    {
        int start = _tokens.Current.Start;
        grammar.Expressions.Parse();
        return _tokens.Text[start.._tokens.EndOfPrevious];
    }
}
