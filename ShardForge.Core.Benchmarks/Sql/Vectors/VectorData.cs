using System.IO.Compression;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;

namespace ShardForge.Benchmarks.Sql.Vectors;

/// <summary>The rows of a vector benchmark, and other vectors of the same kind to search for and to insert.</summary>
internal sealed class VectorData(float[][] rows, float[][] others, int count)
{
    public const int Queries = 200, Nearest = 10;

    private const int Others = 1_000, Side = 28, ImageHeaderBytes = 16;

    private float[][]? _distances;

    public int Count => count;

    public int Dimensions => rows[0].Length;

    public IReadOnlyList<float[]> Other => others;

    /// <summary>Reads Fashion-MNIST (Xiao, Rasul and Vollgraf, 2017) from the folder of Debian's package.</summary>
    public static VectorData OfImages(string folder, int count) =>
        new(ReadImages(folder, "train"), ReadImages(folder, "t10k")[..Others], count);

    /// <summary>Reads a file of little-endian floats, whose last vectors are not stored as rows.</summary>
    public static VectorData OfFile(string path, int dimensions, int count)
    {
        float[][] all = [.. MemoryMarshal.Cast<byte, float>(File.ReadAllBytes(path).AsSpan()).ToArray().Chunk(dimensions)];
        return new(all[..^Others], all[^Others..], Math.Min(count, all.Length - Others));
    }

    /// <summary>Returns a row's vector. Beyond the last image, the images repeat, moved by a pixel or two in some direction.</summary>
    public float[] RowAt(int id)
    {
        (int copy, int at) = Math.DivRem(id, rows.Length);
        if (copy == 0)
            return rows[at];
        int shift = ((int[])[1, -1, Side, -Side, Side + 1, -Side - 1, Side - 1, 1 - Side])[(copy - 1) % 8] * (1 + ((copy - 1) / 8));
        return [.. Enumerable.Range(shift, Dimensions).Select(i => rows[at].ElementAtOrDefault(i))];
    }

    /// <summary>Returns the share of the true nearest rows, among those that pass a test, that the queries have found.</summary>
    public double RecallOf(IReadOnlyList<int[]> found, Func<int, bool> passes)
    {
        _distances ??= ComputeDistances();
        return found.Take(Queries).Select((ids, query) =>
        {
            float last = _distances[query].Where((_, id) => passes(id)).Order().ElementAt(Nearest - 1);
            return ids.Count(id => passes(id) && _distances[query][id] <= last) / (double)Nearest;
        }).Average();
    }

    /// <summary>Returns the distance from a query to the row with a zero-based rank.</summary>
    public double DistanceOfRank(int query, int rank) => (_distances ??= ComputeDistances())[query].Order().ElementAt(rank);

    private float[][] ComputeDistances()
    {
        float[][] distances = [.. Enumerable.Range(0, Queries).Select(_ => new float[count])];
        for (int id = 0; id < count; id++)
        {
            float[] row = RowAt(id);
            for (int query = 0; query < Queries; query++)
                distances[query][id] = TensorPrimitives.Distance<float>(row, others[query]);
        }

        return distances;
    }

    private static float[][] ReadImages(string folder, string name)
    {
        using GZipStream file = new(File.OpenRead(Path.Combine(folder, $"{name}-images-idx3-ubyte.gz")), CompressionMode.Decompress);
        using MemoryStream bytes = new();
        file.CopyTo(bytes);
        return [.. bytes.ToArray()[ImageHeaderBytes..].Chunk(Side * Side)
            .Select(static image => Array.ConvertAll(image, static each => (float)each))];
    }
}
