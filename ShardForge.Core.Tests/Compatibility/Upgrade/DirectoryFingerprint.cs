using System.IO.Hashing;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Hashes every file of a directory, so that a test can tell whether anything changed.</summary>
internal static class DirectoryFingerprint
{
    public static Dictionary<string, string> Take(string directory) => Directory.GetFiles(directory, "*", SearchOption.AllDirectories)
        .ToDictionary(
            file => Path.GetRelativePath(directory, file), static file => Convert.ToHexString(XxHash3.Hash(File.ReadAllBytes(file))));
}
