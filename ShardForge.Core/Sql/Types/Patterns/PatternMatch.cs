using System.Text;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// One match of a regular expression. <paramref name="Groups"/> has the whole match at index 0, and null for a group that did not
/// participate.
/// </summary>
internal sealed record PatternMatch(string Text, (int Start, int End)?[] Groups)
{
    public int Start => Groups[0]!.Value.Start;

    public int End => Groups[0]!.Value.End;

    public string? TextOf(int group) => group < Groups.Length && Groups[group] is var (start, end) ? Text[start..end] : null;

    /// <summary>
    /// Appends a replacement string, expanding <c>\1</c> to <c>\9</c> and <c>\&amp;</c>. A group that does not exist expands to nothing.
    /// </summary>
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
