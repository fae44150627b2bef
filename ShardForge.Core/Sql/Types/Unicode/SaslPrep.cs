using System.Text;

namespace ShardForge.Sql.Types.Unicode;

/// <summary>Prepares a password as libpq does before SCRAM hashes it (SASLprep, RFC 4013).</summary>
/// <remarks>The stored verifier must come from the same bytes as the client's proof. So this follows libpq where that departs from the
/// RFC: prohibited characters are looked for before normalization, and a password that has one is used unchanged.</remarks>
internal sealed class SaslPrep(UnicodeTable table)
{
    private static readonly Lazy<SaslPrep> s_instance = new(static () => new SaslPrep(new UnicodeTable("SaslPrep.txt")));

    private readonly CodePointSet _spaces = table.GetSet("space"), _dropped = table.GetSet("dropped");
    private readonly CodePointSet _prohibited = table.GetSet("prohibited");
    private readonly CodePointSet _rightToLeft = table.GetSet("right_to_left"), _leftToRight = table.GetSet("left_to_right");

    public static string Prepare(string password) => Ascii.IsValid(password) ? password : s_instance.Value.TryPrepare(password) ?? password;

    private string? TryPrepare(string password)
    {
        int[] codes = [.. password.EnumerateRunes().Select(each => _spaces.Contains(each.Value) ? ' ' : each.Value)
            .Where(code => !_dropped.Contains(code))];
        if (codes.Length == 0 || codes.Any(_prohibited.Contains))
            return null;
        if (codes.Any(_rightToLeft.Contains)
            && (codes.Any(_leftToRight.Contains) || !_rightToLeft.Contains(codes[0]) || !_rightToLeft.Contains(codes[^1])))
            return null;
        return Normalizer.Normalize(string.Concat(codes.Select(char.ConvertFromUtf32)), NormalizationForm.FormKC);
    }
}
