namespace ShardForge.Sql.Types;

/// <summary>Decodes Base64 as PostgreSQL does, which ignores the bits after the last byte.</summary>
internal static class Base64Text
{
    /// <returns>Null if the text is not Base64.</returns>
    public static byte[]? TryDecode(string text)
    {
        // The framework refuses such bits before padding. So letters take the padding's place, and their bytes are cut off.
        string letters = text.TrimEnd('=', ' ', '\t', '\r', '\n');
        int padding = text.AsSpan(letters.Length).Count('=');
        byte[] bytes = new byte[text.Length];
        return padding <= 2 && Convert.TryFromBase64String(letters + new string('A', padding), bytes, out int length)
            ? bytes[..(length - padding)] : null;
    }
}
