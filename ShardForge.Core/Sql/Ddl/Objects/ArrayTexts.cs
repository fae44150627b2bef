using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Lets ordinary SQL keep its meaning as a stored expression.</summary>
internal static class ArrayTexts
{
    /// <summary>Marks a condition that is stored as the user wrote it; see <see cref="ArrayConstructor.IsOfRelease"/>.</summary>
    public static string Mark(string text, CatalogImage catalog)
    {
        TokenEdits edits = new(CloseSubscripts(text));
        foreach ((int at, Token token) in edits.Tokens.Index())
        {
            if (token.Is("array") && edits.Tokens[at + 1].Is("[") && edits.Tokens[at + 1].Start == token.End
                && catalog.Defined.Types.Definitions.Any(each => catalog.Types.Get(each.Oid).Base.IsArray))
                edits.Append(at, " ");
        }

        return edits.ToString();
    }

    /// <summary>Turns <c>(a[1])[2]</c> into <c>((a[1]))[2]</c>; see <see cref="Subscript.IsClosed"/>.</summary>
    public static string CloseSubscripts(string text)
    {
        TokenEdits edits = new(text);
        Stack<int> open = [];
        foreach ((int at, Token token) in edits.Tokens.Index())
        {
            if (token.Is("("))
            {
                open.Push(at);
            }
            else if (token.Is(")") && open.TryPop(out int first) && edits.Tokens[at - 1].Is("]") && edits.Tokens[at + 1].Is("["))
            {
                edits.Append(first, "(");
                edits.Append(at, ")");
            }
        }

        return edits.ToString();
    }
}
