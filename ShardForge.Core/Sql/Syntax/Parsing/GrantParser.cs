using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses GRANT, REVOKE, ALTER DEFAULT PRIVILEGES, DROP OWNED and REASSIGN OWNED.</summary>
internal sealed class GrantParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>
    /// Parses GRANT or REVOKE. In ALTER DEFAULT PRIVILEGES (<paramref name="isOfDefaults"/>), an object type such as TABLES replaces the
    /// object names.
    /// </summary>
    public Grant Parse(bool isOfDefaults = false)
    {
        int position = _tokens.Position;
        bool isRevoke = _tokens.Accept("revoke");
        if (!isRevoke)
            _tokens.Expect("grant");
        bool withOption = isRevoke && _tokens.Accept("grant", "option");
        List<OptionItem> options = isRevoke && !withOption && _tokens.Peek(1).Is("option") ? [ParseRoleOption()] : [];
        if (withOption || options.Count > 0)
            _tokens.Expect("for");
        List<(string Name, List<string> Columns)> privileges = _tokens.List(
            () => (_tokens.Accept("all", "privileges") ? "all" : _tokens.Label(), _tokens.OptionalNamesInBrackets()));
        (ObjectKind? kind, List<ObjectName> objects, bool isAllInSchema) = isOfDefaults || _tokens.Is("on")
            ? ParseTargets(isOfDefaults) : (null, [], false);
        _tokens.Expect(isRevoke ? "from" : "to");
        List<string> roles = _tokens.List(ParseGrantee);
        if (!isRevoke && _tokens.Accept("with"))
        {
            withOption = _tokens.Accept("grant", "option");
            options = withOption ? [] : _tokens.List(ParseRoleOption);
        }

        if (kind is null ? withOption : options.Count > 0)
            throw _tokens.Unexpected();
        string? grantor = _tokens.Accept("granted", "by") ? _tokens.RoleName() : null;
        string[] ofWhole = [.. privileges.Where(each => each.Columns.Count == 0 && (kind is null || each.Name != "all"))
            .Select(static each => each.Name)];
        return new Grant(position, isRevoke, ofWhole, kind, objects, roles)
        {
            Columns = [.. privileges.SelectMany(each => each.Columns.Select(column => new ColumnPrivilege(position, each.Name, column)))],
            WithGrantOption = withOption,
            RoleOptions = options,
            Grantor = grantor,
            IsAllInSchema = isAllInSchema,
            IsCascade = grammar.Options.AcceptCascade(),
        };
    }

    private OptionItem ParseRoleOption() =>
        new(_tokens.Position, _tokens.Label(), _tokens.IsAny("option", "true", "false") ? _tokens.Take().Text : throw _tokens.Unexpected());

    private string ParseGrantee()
    {
        _tokens.Accept("group");
        return _tokens.RoleName();
    }

    private (ObjectKind? Kind, List<ObjectName> Objects, bool IsAllInSchema) ParseTargets(bool isOfDefaults)
    {
        _tokens.Expect("on");
        if (isOfDefaults)
            return (ParsePlural(), [], false);
        if (_tokens.IsAny("language", "parameter", "tablespace", "large", "foreign") && TokenReader.IsName(_tokens.Peek()))
            throw SqlException.NotSupported($"A privilege on {_tokens.Current.Text.ToUpperInvariant()}", _tokens.Position);
        bool isAll = _tokens.Accept("all");

        // A table can be called "domain" or "role".
        bool isName = _tokens.Peek() is var next && (next.Is("to") || next.Is("from") || next.Is(",") || next.Is("."));
        ObjectKind kind = isAll ? ParsePlural() : isName ? ObjectKind.Table : grammar.Definitions.ParseKind() ?? ObjectKind.Table;
        if (isAll)
            _tokens.Expect("in", "schema");
        return (kind, _tokens.List(() => grammar.Routines.ParseNameOf(kind)), isAll);
    }

    private ObjectKind ParsePlural() => _tokens.IsAny("tables", "sequences", "functions", "procedures", "routines", "types", "schemas")
        ? Enum.Parse<ObjectKind>(_tokens.Take().Text[..^1], ignoreCase: true)
        : throw _tokens.Unexpected();

    public AlterDefaultPrivileges ParseDefaults(int position)
    {
        List<string> owners = [];
        List<string> schemas = [];
        while (true)
        {
            if (_tokens.Accept("for", "role") || _tokens.Accept("for", "user"))
                owners = _tokens.List(_tokens.RoleName);
            else if (_tokens.Accept("in", "schema"))
                schemas = _tokens.List(_tokens.Name);
            else
                return new AlterDefaultPrivileges(position, owners, schemas, Parse(isOfDefaults: true));
        }
    }

    /// <summary>Parses DROP OWNED or REASSIGN OWNED.</summary>
    public Statement ParseOwned()
    {
        Token verb = _tokens.Take();
        _tokens.Expect("owned", "by");
        List<string> roles = _tokens.List(_tokens.RoleName);
        if (verb.Is("drop"))
            return new DropOwned(verb.Position, roles, grammar.Options.AcceptCascade());
        _tokens.Expect("to");
        return new ReassignOwned(verb.Position, roles, _tokens.RoleName());
    }
}
