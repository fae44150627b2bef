namespace ShardForge.Common;

/// <summary>Shortens texts that are kept for monitoring.</summary>
internal static class ShortText
{
    /// <summary>Returns at most <paramref name="lengthMax"/> characters, and does not split a surrogate pair.</summary>
    public static string Cut(string text, int lengthMax) =>
        text.Length <= lengthMax ? text : text[..(lengthMax - (lengthMax > 0 && char.IsLowSurrogate(text[lengthMax]) ? 1 : 0))];
}
