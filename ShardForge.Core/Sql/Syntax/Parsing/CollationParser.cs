using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

internal static class CollationParser
{
    /// <summary>Parses what follows CREATE COLLATION.</summary>
    public static CreateCollation ParseCreate(Grammar grammar, int position)
    {
        TokenReader tokens = grammar.Tokens;
        bool ifNotExists = grammar.Options.AcceptIfNotExists();
        ObjectName name = tokens.ObjectName();
        if (tokens.Accept("from"))
            return new CreateCollation(position, name, ifNotExists, [], tokens.ObjectName());
        List<OptionItem> options = grammar.Options.ParseAssigned();
        OptionItem? from = options.Find(static option => option is { Name: "from", Value: not null });
        return from is null ? new CreateCollation(position, name, ifNotExists, options, Source: null)
            : new CreateCollation(position, name, ifNotExists, [.. options.Except([from])],
                new ObjectName(from.Position, null, from.Value!));
    }
}
