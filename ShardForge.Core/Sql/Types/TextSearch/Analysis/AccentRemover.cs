using System.Collections.Frozen;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>The filtering dictionary of the extension <c>unaccent</c>. It removes accents, and spells out ligatures and symbols.</summary>
internal sealed class AccentRemover : Lexizer
{
    private static readonly Lazy<FrozenDictionary<int, string>> s_plain = new(static () => new UnicodeTable("Accents.txt")
        .GetSequences("plain").ToFrozenDictionary(static each => each.Key,
            static each => string.Concat(each.Value.Select(char.ConvertFromUtf32))));

    public static AccentRemover Instance { get; } = new();

    public override Verdict Lexize(ReadOnlySpan<char> token, WordBuffer result)
    {
        if (Ascii.IsValid(token))
            return Verdict.Unknown;
        int copied = 0, at = 0;
        result.Length = 0;
        foreach (Rune character in token.EnumerateRunes())
        {
            Interrupts.Spend(4);
            if (s_plain.Value.TryGetValue(character.Value, out string? plain))
            {
                result.Replace(result.Length, token[copied..at]);
                result.Replace(result.Length, plain);
                copied = at + character.Utf16SequenceLength;
            }

            at += character.Utf16SequenceLength;
        }

        result.Replace(result.Length, token[copied..]);
        return copied > 0 ? Verdict.Filtered : Verdict.Unknown;
    }
}
