using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses the clauses about partitions in CREATE TABLE, ALTER TABLE and ALTER INDEX.</summary>
internal sealed class PartitionParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    public PartitionBy? TryParseKey()
    {
        int position = _tokens.Position;
        if (!_tokens.AcceptPhrase("partition", "by"))
            return null;
        PartitionBy key = new(position, _tokens.Name(), _tokens.ListInBrackets(grammar.Definitions.ParseIndexItem));
        return key.Keys.Any(static item => item.IsDescending || item.IsNullsFirst is not null)
            ? throw new SqlException(SqlState.SyntaxError, "syntax error: a partition key has no order", position) : key;
    }

    public PartitionOf ParseParent()
    {
        _tokens.Expect("partition", "of");
        ObjectName parent = _tokens.ObjectName();
        HashSet<string> columns = new(StringComparer.Ordinal);
        List<AlterAction> actions = _tokens.Is("(")
            ? [.. _tokens.ListInBrackets(() => ParseElement(columns)).SelectMany(static each => each)] : [];
        return new PartitionOf(parent, ParseBound(), actions);
    }

    /// <summary>Parses ATTACH, DETACH or INHERIT. Returns null and consumes nothing for any other action.</summary>
    public AlterAction? TryParseAction(ObjectKind kind)
    {
        int position = _tokens.Position;
        if (kind == ObjectKind.Table && _tokens.Accept("inherit"))
            return new SetParent(position, _tokens.ObjectName(), IsAdded: true);
        if (kind == ObjectKind.Table && _tokens.Accept("no", "inherit"))
            return new SetParent(position, _tokens.ObjectName(), IsAdded: false);
        if (kind is ObjectKind.Table or ObjectKind.Index && _tokens.Accept("attach", "partition"))
            return new AttachPartition(position, _tokens.ObjectName(), kind == ObjectKind.Index ? null : ParseBound());
        return kind == ObjectKind.Table && _tokens.Accept("detach", "partition")
            ? new DetachPartition(position, _tokens.ObjectName(), _tokens.Accept("concurrently"), _tokens.Accept("finalize")) : null;
    }

    private List<AlterAction> ParseElement(HashSet<string> columns)
    {
        int position = _tokens.Position;
        if (grammar.Constraints.IsTableConstraint())
            return [new AddConstraint(position, grammar.Constraints.ParseTableConstraint() with { IsNotValid = false })];
        string name = _tokens.Name();
        if (!columns.Add(name))
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" specified more than once", position);
        _tokens.Accept("with", "options");
        return
        [
            new SetColumnOption(position, name, []),
            .. grammar.Constraints.ParseColumnClauses(out _).Where(static each => each is not NullConstraint { IsNullable: true })
                .Select(AlterAction (each) => each switch
                {
                    NullConstraint => new SetColumnNullable(position, name, IsNullable: false),
                    DefaultConstraint value => new SetColumnDefault(position, name, value.Value),
                    KeyConstraint key => new AddConstraint(position, key with { Columns = [name] }),
                    ForeignKeyConstraint key => new AddConstraint(position, key with { Columns = [name] }),
                    CheckConstraint => new AddConstraint(position, each),
                    _ => throw SqlException.NotSupported("GENERATED in PARTITION OF", each.Position),
                }),
        ];
    }

    private PartitionValues ParseBound()
    {
        int position = _tokens.Position;
        if (_tokens.Accept("default"))
            return new PartitionValues(position, "default", [], []);
        _tokens.Expect("for", "values");
        if (_tokens.Accept("in"))
            return new PartitionValues(position, "list", _tokens.ListInBrackets(grammar.Expressions.Parse), []);
        if (_tokens.Accept("from"))
        {
            List<Expression> lower = _tokens.ListInBrackets(grammar.Expressions.Parse);
            _tokens.Expect("to");
            return new PartitionValues(position, "range", lower, _tokens.ListInBrackets(grammar.Expressions.Parse));
        }

        _tokens.Expect("with");
        List<(string Name, Expression Value)> parts = _tokens.ListInBrackets(() => (_tokens.Label(),
            _tokens.Current.Kind == TokenKind.Integer ? grammar.Expressions.Parse() : throw _tokens.Unexpected()));
        return parts.OrderBy(static part => part.Name, StringComparer.Ordinal)
            .ToArray() is [("modulus", var modulus), ("remainder", var remainder)]
            ? new PartitionValues(position, "hash", [modulus, remainder], [])
            : throw new SqlException(SqlState.SyntaxError, "a hash partition needs one modulus and one remainder", position);
    }
}
