using System.Text;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>What a regular expression has found in a text. <paramref name="Groups"/>: the whole first; null: it took no part.</summary>
internal sealed record PatternMatch(string Text, (int Start, int End)?[] Groups)
{
    public int Start => Groups[0]!.Value.Start;

    public int End => Groups[0]!.Value.End;

    public string? TextOf(int group) => group < Groups.Length && Groups[group] is var (start, end) ? Text[start..end] : null;

    /// <summary><c>\1</c> and <c>\&amp;</c> stand for what was found. A group that the pattern does not have is empty.</summary>
    public void Fill(string replacement, StringBuilder target)
    {
        for (int i = 0; i < replacement.Length; i++)
        {
            Texts.CheckGrowth(target);
            if (replacement.AsSpan(i) is not ['\\', '\\' or '&' or (>= '1' and <= '9'), ..])
                target.Append(replacement[i]);
            else if (replacement[++i] is var sign)
                target.Append(sign == '\\' ? "\\" : TextOf(sign == '&' ? 0 : sign - '0'));
        }
    }
}
