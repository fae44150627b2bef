using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses REPLICA IDENTITY, CLUSTER, and the statements about extended statistics.</summary>
internal sealed class TableSettingParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Parses an action of ALTER TABLE. Returns null and consumes nothing if it is of another kind.</summary>
    public AlterAction? TryParseAction(int position)
    {
        if (_tokens.Accept("cluster", "on"))
            return new SetClusterIndex(position, _tokens.Name());
        if (_tokens.Accept("set", "without"))
            return _tokens.Accept("oids") ? new SetOptions(position, []) : new SetClusterIndex(_tokens.Expect("cluster"), Index: null);
        if (_tokens.Is("set", "tablespace") || _tokens.Is("set", "access"))
            return ParseMove(position);
        if (!_tokens.AcceptPhrase("replica", "identity"))
            return null;
        if (_tokens.AcceptPhrase("using", "index"))
            return new SetReplicaIdentity(position, 'i', _tokens.Name());
        return _tokens.IsAny("default", "full", "nothing") ? new SetReplicaIdentity(position, _tokens.Take().Text[0], Index: null)
            : throw _tokens.Unexpected();
    }

    /// <summary>Parses SET TABLESPACE or SET ACCESS METHOD. Only the defaults exist, so nothing changes.</summary>
    private SetOptions ParseMove(int position)
    {
        _tokens.Expect("set");
        if (!_tokens.AcceptPhrase("access", "method"))
            grammar.Constraints.ParseTablespace();
        else if (!_tokens.Accept("default"))
            ParseAccessMethod();
        return new SetOptions(position, []);
    }

    public void ParseAccessMethod()
    {
        int position = _tokens.Position;
        if (_tokens.Name() != "heap")
            throw SqlException.NotSupported("A table access method other than heap", position);
    }

    /// <summary>Parses the STORAGE and COMPRESSION clauses that follow the type of a column.</summary>
    public List<OptionItem> ParseColumnSettings()
    {
        List<OptionItem> settings = [];
        foreach (string name in (string[])["storage", "compression"])
        {
            if (_tokens.Is(name))
                settings.Add(new OptionItem(_tokens.Take().Position, name, _tokens.Label()));
        }

        return settings;
    }

    public ClusterTable ParseCluster()
    {
        int position = _tokens.Expect("cluster");
        if (!_tokens.Accept("verbose") && _tokens.Is("(")
            && grammar.Options.ParseListed().Find(static option => option.Name != "verbose") is { } unknown)
        {
            throw new SqlException(SqlState.SyntaxError, $"unrecognized CLUSTER option \"{unknown.Name}\"", unknown.Position);
        }

        ObjectName? name = TokenReader.IsName(_tokens.Current) ? _tokens.ObjectName() : null;
        return name is { Schema: null } && _tokens.Accept("on") ? new ClusterTable(position, _tokens.ObjectName(), name.Name)
            : new ClusterTable(position, name, name is not null && _tokens.Accept("using") ? _tokens.Name() : null);
    }

    /// <summary>Parses CREATE, ALTER, DROP or COMMENT ON, followed by STATISTICS.</summary>
    public StatisticsStatement ParseStatistics()
    {
        Token verb = _tokens.Take();
        _tokens.Accept("on");
        _tokens.Expect("statistics");
        if (verb.Is("create"))
            return ParseCreate(verb.Position);
        bool ifExists = !verb.Is("comment") && grammar.Options.AcceptIfExists();
        if (verb.Is("drop"))
        {
            DropStatistics drop = new(verb.Position, _tokens.List(_tokens.ObjectName), ifExists);
            grammar.Options.AcceptCascade();
            return drop;
        }

        ObjectName name = _tokens.ObjectName();
        (string part, string? value) = verb.Is("comment") && _tokens.Accept("is")
            ? ("comment", _tokens.Accept("null") ? null : _tokens.String())
            : verb.Is("comment") ? throw _tokens.Unexpected()
            : _tokens.Accept("rename", "to") ? ("name", _tokens.Name())
            : _tokens.Accept("owner", "to") ? ("owner", _tokens.RoleName())
            : _tokens.Accept("set", "schema") ? ("schema", _tokens.Name())
            : _tokens.Accept("set", "statistics") ? ("statistics", grammar.Options.ParseValue()) : throw _tokens.Unexpected();
        return new AlterStatistics(verb.Position, name, ifExists, new OptionItem(verb.Position, part, value));
    }

    private CreateStatistics ParseCreate(int position)
    {
        bool ifNotExists = grammar.Options.AcceptIfNotExists();
        ObjectName? name = ifNotExists || !_tokens.IsAny("on", "(") ? _tokens.ObjectName() : null;
        List<string> kinds = _tokens.OptionalNamesInBrackets();
        _tokens.Expect("on");
        List<Expression> keys = _tokens.List(() => grammar.Definitions.ParseIndexItem().Value);
        _tokens.Expect("from");
        return new CreateStatistics(position, name, ifNotExists, kinds, keys, grammar.Sources.ParseRelation().Name);
    }
}
