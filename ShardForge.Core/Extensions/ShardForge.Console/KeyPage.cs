using System.Text;
using System.Text.Unicode;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>One page of keys and values. <paramref name="Next"/> is the first key of the next page in hexadecimal, or null.</summary>
internal sealed record KeyPage(IReadOnlyList<KeyRow> Rows, string? Next)
{
    private const int RowsMax = 50, LengthMax = 300;

    public static async Task<KeyPage> ReadAsync(IClusterAdmin admin, string prefix, string from, CancellationToken cancellationToken)
    {
        KeyRange range = KeyRange.Prefix(Encoding.UTF8.GetBytes(prefix));
        if (from.Length > 0)
            range = range.HasEnd ? KeyRange.Between(Convert.FromHexString(from), range.End) : KeyRange.From(Convert.FromHexString(from));
        List<KeyRow> rows = [];
        await foreach (ScanEntry entry in admin.ScanAsync(range, new() { Limit = RowsMax + 1 }, cancellationToken).ConfigureAwait(false))
        {
            if (rows.Count == RowsMax)
                return new KeyPage(rows, Convert.ToHexString(entry.Key));
            rows.Add(new KeyRow(Show(entry.Key), Show(entry.Value), entry.Value.Length, entry.ExpiresAt));
        }

        return new KeyPage(rows, Next: null);
    }

    /// <summary>Shows printable text as it is, and other bytes as the command line does: <c>\x</c> and hexadecimal digits.</summary>
    private static string Show(byte[] bytes) => ConsoleAnswer.Cut(
        Utf8.IsValid(bytes) && !Array.Exists(bytes, static each => each < ' ' && each is not (9 or 10 or 13))
            ? Encoding.UTF8.GetString(bytes, 0, Math.Min(bytes.Length, 4 * LengthMax))
            : $"\\x{Convert.ToHexStringLower(bytes, 0, Math.Min(bytes.Length, LengthMax))}",
        LengthMax);
}

internal sealed record KeyRow(string Key, string Value, int Bytes, DateTimeOffset? ExpiresAt);
