<?php
// The cache and the schema of a Laravel application, for TestFrameworks. It answers each line of PHP with its value.
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Database/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Support\Facades\Cache;

// These are the settings of a new project of Laravel 8.
$app = new Illuminate\Container\Container;
$app['config'] = [
    'cache.default' => 'redis',
    'cache.prefix' => 'laravel_cache',
    'cache.stores.redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default'],
];
$app['redis'] = new Illuminate\Redis\RedisManager($app, 'phpredis', [
    'options' => ['prefix' => 'laravel_database_'],
    'default' => ['url' => dirname(getenv('REDIS_URL')) . '/0'],
    'cache' => ['url' => getenv('REDIS_URL')],
]);
Cache::swap(new Illuminate\Cache\CacheManager($app));
class_alias(Cache::class, 'Cache');

function view($articleId)
{
    eval(file_get_contents('count'));
}

// schema returns what the Schema facade stands for. $settings are more lines for the connection.
function schema($settings = '')
{
    $manager = new Illuminate\Database\Capsule\Manager;
    $manager->addConnection(['driver' => 'pgsql', 'database' => getenv('PGDATABASE'), 'username' => getenv('PGUSER'), 'schema' => 'public']
        + eval("return [$settings];"));
    return $manager->getConnection()->getSchemaBuilder();
}

while ($line = fgets(STDIN)) {
    echo json_encode(eval("return $line;")), "\n";
}
