using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Casts the arguments of stored calls to their parameters' types, so that a new overload does not capture them.</summary>
internal static class CallPins
{
    /// <summary>Returns a text with casts, where it has none, in its calls of the other overloads of <paramref name="added"/>.</summary>
    public static string Add(BoundText text, Routine added, CatalogImage catalog)
    {
        TokenEdits edits = new(text.Text);
        foreach (UsedObject call in text.Objects.Where(used => used.LiteralType is null && !used.IsOfExtension && used.Oid != added.Oid
            && (used.Schema, used.Name) == (added.Schema, added.Name)).DistinctBy(static used => used.Position))
        {
            if (catalog.Defined.Find(call.Oid) is Routine { IsAggregate: false, IsProcedure: false } routine
                && edits.Find(call.Position) is { } name && edits.Tokens[name + edits.CountParts(name)].Is("("))
                CastArguments(edits, name + edits.CountParts(name), [.. routine.Parameters.Where(static each => each.IsInput)], catalog);
        }

        return edits.ToString();
    }

    private static void CastArguments(TokenEdits edits, int open, RoutineParameter[] parameters, CatalogImage catalog)
    {
        List<Token> tokens = edits.Tokens;
        for (int at = open + 1, before = open, place = 0, depth = 1; depth > 0; at++)
        {
            depth += tokens[at].Is("(") || tokens[at].Is("[") ? 1 : tokens[at].Is(")") || tokens[at].Is("]") ? -1 : 0;
            if (at == before + 1 || (depth > 0 && !(depth == 1 && tokens[at].Is(","))))
                continue;
            string? name = tokens[before + 2].Is("=>") || tokens[before + 2].Is(":=") ? tokens[before + 1].Text : null;
            if ((name is null ? parameters.ElementAtOrDefault(place) : Array.Find(parameters, each => each.Name == name))
                is { Mode: not ParameterMode.Variadic } parameter && catalog.Types.Get(parameter.Type).Base is { IsPseudo: false } type
                && !(tokens[at - 1].Text == type.Name && (tokens[at - 2].Is("::") || tokens[at - 3].Text == type.Schema)))
            {
                edits.Append(name is null ? before : before + 2, "(");
                edits.Append(at - 1, $")::{CatalogObjects.NameOfAnyLength(type)}");
            }

            (before, place) = (at, place + 1);
        }
    }
}
