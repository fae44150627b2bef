using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>
/// Parses statements about domains, composite types, routines and materialized views. Their ALTER forms reuse the action nodes of ALTER
/// TABLE.
/// </summary>
internal sealed class ObjectParser(Grammar grammar)
{
    private const string Value = "value";

    private readonly TokenReader _tokens = grammar.Tokens;

    public CreateDomain ParseDomain(int position)
    {
        ObjectName name = _tokens.ObjectName();
        _tokens.Accept("as");
        return new CreateDomain(position, name, grammar.Constraints.ParseColumn(position, Value));
    }

    public CreateComposite ParseComposite(int position, ObjectName name) =>
        new(position, name, _tokens.Accept("(", ")") ? [] : _tokens.ListInBrackets(ParseField));

    public CreateRange ParseRange(int position, ObjectName name)
    {
        ILookup<string, SyntaxNode> options =
            _tokens.ListInBrackets(ParseRangeOption).ToLookup(static each => each.Name, static each => each.Value, StringComparer.Ordinal);
        return options["subtype"].ToArray() is [TypeReference subtype]
            ? new(position, name, subtype, (ObjectName?)options["collation"].LastOrDefault())
            : throw new SqlException(SqlState.SyntaxError, "type attribute \"subtype\" is required once", position);
    }

    /// <summary>Parses an option. A difference function only tunes PostgreSQL's indexes, and no multirange type is created.</summary>
    private (string Name, SyntaxNode Value) ParseRangeOption()
    {
        (int position, string option) = (_tokens.Position, _tokens.Label());
        _tokens.Expect("=");
        return option switch
        {
            "subtype" => (option, grammar.Types.Parse()),
            "collation" or "subtype_diff" or "multirange_type_name" => (option, _tokens.ObjectName()),
            "canonical" or "subtype_opclass" => throw SqlException.NotSupported($"A range type with {option}", position),
            _ => throw new SqlException(SqlState.SyntaxError, $"type attribute \"{option}\" not recognized", position),
        };
    }

    private ColumnDefinition ParseField() => new(_tokens.Position, _tokens.Name(), grammar.Types.Parse(), [])
    {
        Collation = _tokens.Accept("collate") ? _tokens.ObjectName() : null,
    };

    /// <summary>
    /// Parses the ALTER actions that are specific to an object type. Returns null and consumes nothing for RENAME TO, OWNER TO and SET
    /// SCHEMA.
    /// </summary>
    public List<AlterAction>? TryParseActions(ObjectKind kind)
    {
        if (_tokens.Is("rename", "to") || _tokens.Is("owner", "to") || _tokens.Is("set", "schema"))
            return null;
        return kind switch
        {
            ObjectKind.TextSearchConfiguration or ObjectKind.TextSearchDictionary => [new TextSearchParser(grammar).ParseAction(kind)],
            ObjectKind.Collation when _tokens.Accept("refresh", "version") => [new RefreshVersion(_tokens.Position)],
            ObjectKind.Publication => [new PublicationParser(grammar).ParseAction()],
            ObjectKind.Domain => [ParseDomainAction(_tokens.Position)],
            ObjectKind.Type when _tokens.Peek().Is("attribute") => _tokens.List(ParseFieldAction),
            ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine =>
                [new SetOptions(_tokens.Position, grammar.Routines.ParseOptions() is { Count: > 0 } options
                    ? options : throw _tokens.Unexpected())],
            _ => null,
        };
    }

    private AlterAction ParseFieldAction()
    {
        int position = _tokens.Position;
        AlterAction action = _tokens.Accept("add", "attribute") ? new AddColumn(position, ParseField(), IfNotExists: false)
            : _tokens.Accept("rename", "attribute") ? new RenameColumn(position, _tokens.Name(), ParseNewName())
            : _tokens.Accept("drop", "attribute") ? ParseDropField(position)
            : _tokens.Accept("alter", "attribute") ? ParseFieldType(position) : throw _tokens.Unexpected();
        bool isCascade = grammar.Options.AcceptCascade();
        return action is DropColumn drop ? drop with { IsCascade = isCascade } : action;
    }

    private DropColumn ParseDropField(int position)
    {
        bool ifExists = grammar.Options.AcceptIfExists();
        return new DropColumn(position, _tokens.Name(), ifExists, IsCascade: false);
    }

    private SetColumnType ParseFieldType(int position)
    {
        string name = _tokens.Name();
        _tokens.Accept("set", "data");
        _tokens.Expect("type");
        TypeReference type = grammar.Types.Parse();
        return new SetColumnType(position, name, type, _tokens.Accept("collate") ? _tokens.ObjectName() : null, Using: null);
    }

    private AlterAction ParseDomainAction(int position)
    {
        if (_tokens.Accept("set", "default"))
            return new SetColumnDefault(position, Value, grammar.Expressions.Parse());
        if (_tokens.Accept("drop", "default"))
            return new SetColumnDefault(position, Value, null);
        if (_tokens.Accept("add"))
            return new AddConstraint(position, grammar.Constraints.ParseTableConstraint());
        if (_tokens.Accept("validate", "constraint"))
            return new ValidateConstraint(position, _tokens.Name());
        if (_tokens.Accept("rename", "constraint"))
            return new RenameConstraint(position, _tokens.Name(), ParseNewName());
        if (_tokens.Accept("drop", "constraint"))
        {
            bool ifExists = grammar.Options.AcceptIfExists();
            return new DropConstraint(position, _tokens.Name(), ifExists, grammar.Options.AcceptCascade());
        }

        bool isNullable = _tokens.Accept("drop");
        if (!isNullable)
            _tokens.Expect("set");
        _tokens.Expect("not", "null");
        return new SetColumnNullable(position, Value, isNullable);
    }

    private string ParseNewName()
    {
        _tokens.Expect("to");
        return _tokens.Name();
    }

    public RefreshView ParseRefresh()
    {
        int position = _tokens.Expect("refresh");
        _tokens.Expect("materialized", "view");
        bool isConcurrent = _tokens.Accept("concurrently");
        ObjectName name = _tokens.ObjectName();
        bool withData = !_tokens.Accept("with", "no");
        if (!withData || _tokens.Accept("with"))
            _tokens.Expect("data");
        return new RefreshView(position, name, isConcurrent, withData);
    }
}
