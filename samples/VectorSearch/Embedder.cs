using System.IO.Hashing;
using System.Text;
using Pgvector;

namespace ShardForge.Samples.VectorSearch;

/// <summary>
/// Turns a text into a vector by counting its groups of three letters, so that texts with similar spellings are near each other. It needs
/// no model. An application calls an embedding model here instead, which also knows similar meanings.
/// </summary>
internal static class Embedder
{
    private const int Dimensions = 256;

    public static Vector Embed(string text)
    {
        byte[] letters = Encoding.UTF8.GetBytes($" {text.ToLowerInvariant()} ");
        float[] counts = new float[Dimensions];
        for (int at = 0; at + 3 <= letters.Length; at++)
            counts[XxHash32.HashToUInt32(letters.AsSpan(at, 3)) % Dimensions]++;
        return new Vector(counts);
    }
}
