using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Ltrees;

/// <summary>A label of a query with its modifiers: <c>%</c> matches words, <c>@</c> ignores case, and <c>*</c> matches a prefix.</summary>
internal sealed record LabelPattern(string Label, bool IsByWords, bool IgnoresCase, bool IsPrefix)
{
    public static LabelPattern Read(string text, ref int at, string type)
    {
        string label = LabelPathFormat.ReadLabel(text, ref at, type);
        int start = at;
        while (at < text.Length && text[at] is '%' or '@' or '*')
            at++;
        ReadOnlySpan<char> marks = text.AsSpan(start..at);
        return new LabelPattern(label, marks.Contains('%'), marks.Contains('@'), marks.Contains('*'));
    }

    public bool Matches(string label)
    {
        Interrupts.Spend(IsByWords ? Label.Length * label.Length : 16);
        (string wanted, string found) = IgnoresCase ? (Characters.ToLower(Label), Characters.ToLower(label)) : (Label, label);
        return IsByWords ? WordsOf(wanted).All(word => WordsOf(found).Any(other => Fits(word, other))) : Fits(wanted, found);

        static string[] WordsOf(string text) => text.Split('_', StringSplitOptions.RemoveEmptyEntries);
    }

    private bool Fits(string wanted, string found) => IsPrefix ? found.StartsWith(wanted, StringComparison.Ordinal) : found == wanted;

    public override string ToString() => Label + (IsByWords ? "%" : "") + (IgnoresCase ? "@" : "") + (IsPrefix ? "*" : "");
}
