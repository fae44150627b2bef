using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses ALTER DATABASE, and the forms of ALTER ROLE that change settings.</summary>
internal sealed class DatabaseParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Parses what follows ALTER DATABASE.</summary>
    public Statement ParseAlter(int position)
    {
        string name = _tokens.Name();
        int at = _tokens.Position;
        if (_tokens.Accept("rename", "to"))
            return new AlterDatabase(position, name, [new OptionItem(at, "rename", _tokens.Name())]);
        if (_tokens.Accept("owner", "to"))
            return new AlterDatabase(position, name, [new OptionItem(at, "owner", _tokens.RoleName())]);
        if (_tokens.Accept("set", "tablespace"))
            return new AlterDatabase(position, name, [new OptionItem(at, "tablespace", _tokens.Name())]);
        if (_tokens.Accept("refresh", "collation"))
        {
            _tokens.Expect("version");
            return new AlterDatabase(position, name, []);
        }

        if (_tokens.IsAny("set", "reset"))
            return ParseSetting(new AlterSettings(position, IsOfRole: false, Role: null, name, Setting: null));
        List<OptionItem> options = ParseOptions();
        return options.Find(static option => option.Name is "rename" or "owner") is { } wrong
            ? throw new SqlException(SqlState.SyntaxError, $"option \"{wrong.Name}\" not recognized", wrong.Position)
            : new AlterDatabase(position, name, options);
    }

    /// <summary>Parses the options of CREATE DATABASE or ALTER DATABASE. DEFAULT is a null value.</summary>
    public List<OptionItem> ParseOptions()
    {
        _tokens.Accept("with");
        List<OptionItem> options = [];
        while (_tokens.Current.Kind is TokenKind.Identifier or TokenKind.Keyword)
        {
            Token name = _tokens.Take();
            string option = name.Text == "connection" && _tokens.Accept("limit") ? "connection_limit" : name.Text;
            _tokens.Accept("=");
            options.Add(new OptionItem(name.Position, option, _tokens.Accept("default") ? null : grammar.Options.ParseValue()));
        }

        return options;
    }

    /// <summary>Parses what follows ALTER ROLE. Returns null and consumes nothing unless that is about a setting.</summary>
    public AlterSettings? TryParseOfRole(int position)
    {
        if (!_tokens.Peek().Is("set") && !_tokens.Peek().Is("reset") && !(_tokens.Peek().Is("in") && _tokens.Peek(2).Is("database")))
            return null;
        string? role = _tokens.Accept("all") ? null : _tokens.RoleName();
        string? database = _tokens.Accept("in", "database") ? _tokens.Name() : null;
        return ParseSetting(new AlterSettings(position, IsOfRole: true, role, database, Setting: null));
    }

    private AlterSettings ParseSetting(AlterSettings alter)
    {
        int position = _tokens.Position;
        if (_tokens.Is("reset"))
            return grammar.Sessions.ParseReset().Name is { } reset ? alter with { Setting = new(position, reset, [], IsLocal: false) }
                : alter;
        _tokens.Expect("set");
        int length = 1;
        while (_tokens.Peek(length).Is("."))
            length += 2;
        if (!_tokens.Peek(length).Is("from"))
        {
            // In "set role = x" the word is the name of a setting.
            if (!_tokens.Accept("role", "=") && !_tokens.Accept("role", "to"))
                return alter with { Setting = grammar.Sessions.ParseSetVariable(position, isLocal: false) };
            return alter with
            {
                Setting =
                new(position, "role", _tokens.Accept("default") ? [] : [grammar.Options.ParseValue()], IsLocal: false)
            };
        }

        string name = grammar.Sessions.ParseVariable();
        _tokens.Expect("from", "current");
        return alter with { Setting = new(position, name, [], IsLocal: false), IsFromCurrent = true };
    }
}
