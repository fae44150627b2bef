// snippet: rocksdb
using ShardForge;
using ShardForge.RocksDb;
// end

namespace ShardForge.Samples;

internal static class RocksDbSnippets
{
    public static ShardForgeConfig ChooseEngine()
    {
        // snippet: rocksdb
        ShardForgeConfig config = new() { DataDirectory = "data", StorageEngine = RocksDbEngines.RocksDb() };
        // end
        return config;
    }
}
